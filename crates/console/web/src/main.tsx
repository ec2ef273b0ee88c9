import { render } from "preact";
import { App } from "./app";
import { ignoreRepeats } from "./once";
import "./style.css";

ignoreRepeats();
render(<App />, document.getElementById("root")!);
