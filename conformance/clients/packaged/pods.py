"""Renders the Helm chart and does what Kubernetes would do with it: `pods.py HELM CHART KALDA FILE…`.

Each file with values is rendered and validated against the schemas of Kubernetes. Those that are named `run-*.yaml`
also run: each pod is a process with its own network, files and user, and gets the volumes, variables and probes of its
manifest. Needs root, `ip` and `bwrap`.
"""

import base64
import contextlib
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import time

import kubernetes_validate
import yaml

KUBERNETES = "1.32"
NAMESPACE = "shop"
RELEASE = "r"
PATIENCE = 60
# A producer sends them within ten seconds, while the nodes are replaced.
RECORDS = 2000
# What `kubernetes_validate` does not know.
FOREIGN = {"ServiceMonitor"}


def run(*command, **options):
    return subprocess.run([str(part) for part in command], check=True, **options)


def render(helm, chart, values):
    command = [helm, "template", RELEASE, chart, "--namespace", NAMESPACE, "--values", values]
    text = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout
    return [manifest for manifest in yaml.safe_load_all(text) if manifest]


class Cluster:
    """The objects of the chart, and the pods that run."""

    def __init__(self, manifests, kalda, directory, cleanup):
        self.objects = {(manifest["kind"], manifest["metadata"]["name"]): manifest for manifest in manifests}
        self.kalda, self.directory, self.cleanup = kalda, directory, cleanup
        self.pods = {}
        self.prefix = f"kalda-{os.getpid()}"
        self.switch = f"{self.prefix}-switch"
        self.network(self.switch)
        run("ip", "-n", self.switch, "link", "add", "bridge", "type", "bridge")
        run("ip", "-n", self.switch, "link", "set", "bridge", "up")
        (directory / "hosts").write_text("127.0.0.1 localhost\n")

    def network(self, name):
        run("ip", "netns", "add", name)
        self.cleanup.callback(run, "ip", "netns", "del", name)
        run("ip", "-n", name, "link", "set", "lo", "up")

    def add(self, name, spec):
        """Gives a pod its network and files. Returns it without starting it."""
        number = len(self.pods) + 1
        network, address = f"{self.prefix}-{number}", f"10.1.0.{number}"
        self.network(network)
        port = f"port{number}"
        run("ip", "link", "add", "eth0", "netns", network, "type", "veth", "peer", "name", port, "netns", self.switch)
        run("ip", "-n", self.switch, "link", "set", port, "master", "bridge", "up")
        run("ip", "-n", network, "address", "add", f"{address}/24", "dev", "eth0")
        run("ip", "-n", network, "link", "set", "eth0", "up")
        pod = self.pods[name] = Pod(self, name, spec, network, address)
        return pod

    def name_services(self):
        """Writes the names that the cluster's DNS would have."""
        lines = ["127.0.0.1 localhost"]
        for kind, name in self.objects:
            if kind == "Service":
                suffix = f"{name}.{NAMESPACE}.svc.cluster.local"
                lines += [f"{pod.address} {pod.name}.{suffix}" for pod in self.pods.values()]
                brokers = [pod for pod in self.pods.values() if "client" in pod.ports]
                lines += [f"{brokers[-1].address} {suffix}"]
        # The file stays the same one, because pods have mounted it.
        with open(self.directory / "hosts", "r+") as hosts:
            hosts.truncate()
            hosts.write("\n".join(lines) + "\n")

    def files(self, volume):
        """The directory of a volume."""
        if "configMap" in volume:
            data = self.objects["ConfigMap", volume["configMap"]["name"]]["data"]
            return {name: text.encode() for name, text in data.items()}
        data = self.objects["Secret", volume["secret"]["secretName"]]["data"]
        return {name: base64.b64decode(text) for name, text in data.items()}


class Pod:
    def __init__(self, cluster, name, spec, network, address):
        self.cluster, self.name, self.spec, self.network, self.address = cluster, name, spec, network, address
        self.home = cluster.directory / name
        self.home.mkdir()
        self.process = None
        self.container = spec["containers"][0]
        self.ports = {port["name"]: port["containerPort"] for port in self.container.get("ports", [])}
        self.user = self.container["securityContext"]["runAsUser"]
        for volume in spec["volumes"]:
            if "configMap" in volume or "secret" in volume:
                folder = self.home / volume["name"]
                folder.mkdir()
                for file, data in cluster.files(volume).items():
                    (folder / file).write_bytes(data)
            elif "emptyDir" not in volume:
                raise ValueError(f"unknown volume {volume}")

    def variable(self, entry):
        if "value" in entry:
            return entry["value"]
        source = entry["valueFrom"]
        if "secretKeyRef" in source:
            secret = self.cluster.objects["Secret", source["secretKeyRef"]["name"]]
            return base64.b64decode(secret["data"][source["secretKeyRef"]["key"]]).decode()
        fields = {"metadata.name": self.name, "status.hostIP": self.address}
        return fields.get(source["fieldRef"]["fieldPath"], "zone-1")

    def command(self, container):
        """The command of a container, in its own file system."""
        environment = {entry["name"]: self.variable(entry) for entry in container.get("env", [])}
        sandbox = ["ip", "netns", "exec", self.network, "bwrap", "--clearenv", "--unshare-user", "--uid", self.user, "--gid", self.user]
        sandbox += ["--unshare-pid", "--die-with-parent", "--cap-drop", "ALL", "--proc", "/proc", "--dev", "/dev"]
        sandbox += ["--ro-bind", "/usr", "/usr", "--symlink", "usr/lib", "/lib", "--symlink", "usr/lib64", "/lib64"]
        sandbox += ["--ro-bind", self.cluster.kalda, "/bin/kalda", "--ro-bind", self.cluster.directory / "hosts", "/etc/hosts"]
        sandbox += ["--setenv", "PATH", "/bin", "--hostname", self.name, "--unshare-uts"]
        for name, value in environment.items():
            sandbox += ["--setenv", name, value]
        for mount in container["volumeMounts"]:
            source = self.home / mount["name"]
            # bwrap shows the files of root as those of the pod's user, as the group of a pod does.
            source.mkdir(exist_ok=True)
            part = mount.get("subPath") or re.sub(r"\$\((\w+)\)", lambda it: environment[it[1]], mount.get("subPathExpr", ""))
            sandbox += ["--ro-bind" if mount.get("readOnly") else "--bind", source / part, mount["mountPath"]]
        command = [re.sub(r"\$\((\w+)\)", lambda it: environment[it[1]], word) for word in container["command"]]
        return [str(part) for part in [*sandbox, "--remount-ro", "/", "--", *command]]

    def start(self):
        for container in self.spec.get("initContainers", []):
            run(*self.command(container), stdout=subprocess.DEVNULL)
        self.log = open(self.home / "log", "ab")
        self.process = subprocess.Popen(self.command(self.container), stdout=self.log, stderr=self.log, stdin=subprocess.DEVNULL)

    def stop(self):
        """Sends SIGTERM to the node, as the end of a pod does."""
        children = subprocess.run(["pgrep", "-P", str(self.process.pid)], stdout=subprocess.PIPE, text=True).stdout.split()
        for child in children:
            # Process 1 of the pod is bwrap, and its child the node.
            run("pkill", "-TERM", "-P", child)
        self.process.wait(PATIENCE)

    def await_probe(self, name):
        """Waits for a probe to succeed, as often as its manifest says."""
        probe = self.container[name]["httpGet"]
        url = f"http://{self.address}:{self.ports[probe['port']]}{probe['path']}"
        ask = f"import urllib.request; urllib.request.urlopen({url!r}, timeout=5)"
        deadline = time.monotonic() + PATIENCE
        while subprocess.run(["ip", "netns", "exec", self.network, sys.executable, "-c", ask], stderr=subprocess.DEVNULL).returncode:
            if self.process.poll() is not None or time.monotonic() > deadline:
                raise SystemExit(f"{self.name}: {name} fails\n{(self.home / 'log').read_text()[-4000:]}")
            time.sleep(0.1)


def pods_of(cluster):
    sets = [manifest for (kind, _), manifest in cluster.objects.items() if kind == "StatefulSet"]
    for each in sets:
        for number in range(each["spec"]["replicas"]):
            yield f"{each['metadata']['name']}-{number}", each["spec"]["template"]["spec"]


def operate(manifests, kalda):
    """Starts all pods, runs the job with the topics, and replaces the pods one after the other."""
    with tempfile.TemporaryDirectory(prefix="kalda-pods-") as directory, contextlib.ExitStack() as cleanup:
        directory = pathlib.Path(directory)
        directory.chmod(0o755)
        cluster = Cluster(manifests, kalda, directory, cleanup)
        nodes = [cluster.add(name, spec) for name, spec in pods_of(cluster)]
        jobs = [manifest for (kind, name), manifest in cluster.objects.items() if kind == "Job" and name.endswith("-topics")]
        (hook,) = [(name, it["spec"]["template"]["spec"]) for (kind, name), it in cluster.objects.items() if name.endswith("-health")]
        hook = cluster.add(*hook)
        tools = [cluster.add(job["metadata"]["name"], job["spec"]["template"]["spec"]) for job in jobs]
        cluster.name_services()
        for node in nodes:
            node.start()
            cleanup.callback(node.process.wait)
            cleanup.callback(node.process.kill)
        for node in nodes:
            node.await_probe("readinessProbe")
        run(*hook.command(hook.container), stdout=subprocess.DEVNULL, timeout=PATIENCE)
        for pod in tools:
            for container in [*pod.spec["initContainers"], *pod.spec["containers"]]:
                done = subprocess.run(pod.command(container), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=PATIENCE)
                if done.returncode:
                    raise SystemExit(f"{pod.name}, {container['name']}: {done.stdout}")
            print(f"    topics: {' '.join(done.stdout.split())}")
        count = ["--topic", "orders", "--num-records", RECORDS, "--throughput", RECORDS // 10, "--record-size", 100]
        producer = subprocess.Popen(tool(tools[0], "producer-perf-test", *count), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        cleanup.callback(producer.kill)
        for node in reversed(nodes):
            node.stop()
            node.start()
            cleanup.callback(node.process.wait)
            cleanup.callback(node.process.kill)
            node.await_probe("readinessProbe")
        output, _ = producer.communicate(timeout=PATIENCE)
        offsets = subprocess.run(tool(tools[0], "get-offsets", "--topic", "orders"), stdout=subprocess.PIPE, text=True).stdout
        written = sum(int(line.rsplit(":", 1)[1]) for line in offsets.split())
        if written != RECORDS:
            raise SystemExit(f"{written} of {RECORDS} records were written\n{output}")
        consume = tool(tools[0], "console-consumer", "--topic", "orders", "--group", "readers", "--from-beginning", "--max-messages", RECORDS)
        run(*consume, stdout=subprocess.DEVNULL, timeout=PATIENCE)
        print(f"    {len(nodes)} nodes were replaced one after the other, while {RECORDS} records were written")


def tool(pod, name, *arguments):
    """A tool with the connection of the job that creates the topics."""
    container = pod.spec["containers"][0]
    _, _, *connection, _ = container["command"]
    return pod.command({**container, "command": ["kalda", name, *connection, *map(str, arguments)]})


def main():
    helm, chart, kalda, *files = sys.argv[1:]
    for values in map(pathlib.Path, files):
        manifests = render(helm, chart, values)
        for manifest in manifests:
            if manifest["kind"] not in FOREIGN:
                kubernetes_validate.validate(manifest, KUBERNETES, strict=True)
        print(f"    {values.name}: {len(manifests)} valid manifests")
        if values.name.startswith("run-"):
            operate(manifests, kalda)


main()
