//! Creates a client from a tool's options, and runs the tool's async work.

use kalda_client::{Client, ClientBuilder, Error, Properties};
use kalda_inspect::health::cause;
use kalda_operations::dialects;
use kalda_security::JvmProperties;
use kalda_security::sasl::{ALLOWED_URLS, Mechanism};
use kalda_security::tls::JVM_TRUST_STORE;
use tracing::subscriber::NoSubscriber;

use crate::failure::{Blame, Failure, Outcome};
use crate::options::{BOOTSTRAP_SERVER, COMMAND_CONFIG, Parsed, SETTING};
use crate::output::complain;

/// The timeout of the first request. It is short, so that a command soon reports a wrong address.
const CONTACT_MS: &str = "5000";

/// Runs a tool's work on one thread, so that the tool starts within a few milliseconds.
pub fn block_on<T>(work: impl Future<Output = Outcome<T>>) -> Outcome<T> {
    let mut outcome = None;
    run_to_end(Box::pin(async { outcome = Some(work.await) }))?;
    outcome.expect("the work has ended")
}

/// Not generic, so that the compiler generates the runtime once, and not for each tool.
fn run_to_end(work: std::pin::Pin<Box<dyn Future<Output = ()> + '_>>) -> Outcome {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime =
        runtime.map_err(|error| Failure::Message(format!("cannot start the runtime: {error}")))?;
    runtime.block_on(work);
    // A pending read of the standard input must not delay the exit.
    runtime.shutdown_background();
    Ok(())
}

/// Reads a properties file.
pub fn properties_file(path: &str) -> Outcome<Properties> {
    let bytes = std::fs::read(path)
        .map_err(|error| Failure::Message(format!("{path} cannot be read: {error}")))?;
    Ok(dialects::read_file(&bytes))
}

/// Reads settings from files, then from `key=value` arguments, which take precedence. `files` and
/// `pairs` are the names of the options.
pub fn gather(parsed: &Parsed, files: &[&str], pairs: &[&str]) -> Outcome<Properties> {
    let mut properties = Properties::default();
    for name in files {
        if let Some(path) = parsed.value(name)? {
            properties.extend(properties_file(path)?);
        }
    }
    let is_of_client = files.contains(&COMMAND_CONFIG.0);
    let mut typed = Properties::default();
    for name in pairs.iter().chain(is_of_client.then_some(&SETTING.0)) {
        for pair in parsed.values(name) {
            // As in Kafka, a key without a value has an empty value.
            let pair = if pair.contains('=') { pair } else { &format!("{pair}=") };
            if typed.set_pair(pair).is_err() {
                return Err(Failure::usage(format!(
                    "Invalid command line properties: --{name} {pair}"
                )));
            }
        }
    }
    match is_of_client {
        true => dialects::overlay(&mut properties, typed),
        false => properties.extend(typed),
    }
    Ok(properties)
}

/// The client of an administration tool, from `--bootstrap-server` or `--bootstrap-controller`, and
/// `--command-config`.
pub(crate) fn admin_client(parsed: &Parsed, client_id: &str) -> Outcome<Client> {
    let properties = gather(parsed, &["command-config", "admin.config"], &[])?;
    client(parsed, properties, client_id)
}

/// The client of a command for people, after a broker has responded. Kafka's tools try for a minute instead.
pub(crate) async fn responding_client(parsed: &Parsed, client_id: &str) -> Outcome<Client> {
    let settings = gather(parsed, &[COMMAND_CONFIG.0], &[])?;
    match contact(parsed, &settings, client_id).await? {
        Ok(()) => client(parsed, settings, client_id),
        Err(Error::Timeout(why)) => {
            let servers = parsed.values(BOOTSTRAP_SERVER.0).next().unwrap_or_default();
            complain!("No broker responds at {servers}: {}", cause(&why, servers));
            complain!("Start one with `kalda start`, or name a cluster with -b or --profile.");
            Err(Failure::Reported(Blame::Unreachable))
        }
        Err(error) => Err(error.into()),
    }
}

/// Sends one request with a short timeout. The outer error is about the settings.
pub(crate) async fn contact(
    parsed: &Parsed,
    settings: &Properties,
    client_id: &str,
) -> Outcome<Result<(), Error>> {
    let mut impatient = settings.clone();
    for name in ["default.api.timeout.ms", "request.timeout.ms"] {
        impatient.set(name, settings.get(name).unwrap_or(CONTACT_MS));
    }
    // The error contains what the client would log.
    let _silence = tracing::subscriber::set_default(NoSubscriber::default());
    Ok(client(parsed, impatient, client_id)?.admin().nodes().await.map(drop))
}

/// A client for `--bootstrap-server` or `--bootstrap-controller`.
pub fn client(parsed: &Parsed, properties: Properties, client_id: &str) -> Outcome<Client> {
    let mut all = properties;
    match parsed.value("bootstrap-controller")? {
        Some(controllers) => {
            all.set("bootstrap.servers", "");
            all.set("bootstrap.controllers", controllers);
        }
        None => {
            if let Some(servers) = parsed.value("bootstrap-server")? {
                all.set("bootstrap.servers", servers);
            }
            all.set("bootstrap.controllers", "");
        }
    }
    client_of(all, client_id)
}

/// A client with these settings. Unknown ones cause a warning.
pub fn client_of(properties: Properties, client_id: &str) -> Outcome<Client> {
    let mut all = Properties::default();
    all.set("client.id", client_id);
    let jvm = JvmProperties::of(|name| std::env::var(name).ok());
    for name in [&[ALLOWED_URLS][..], &JVM_TRUST_STORE].concat() {
        if let Some(value) = jvm.get(name) {
            all.set(name, value);
        }
    }
    all.extend(properties);
    all.resolve()?;
    dialects::translate(&mut all).map_err(Failure::Message)?;
    if let Some(account) = account(&all, &jvm)? {
        all.set("sasl.jaas.config", &account);
    }
    // Every tool refuses invalid settings of producers and consumers.
    kalda_client::config::ProducerConfig::from_properties(&all)?;
    kalda_client::config::ConsumerConfig::from_properties(&all)?;
    Ok(ClientBuilder::default().properties(all).build()?)
}

/// The account of the JAAS file, for a login without `sasl.jaas.config`.
fn account(properties: &Properties, jvm: &JvmProperties) -> Outcome<Option<String>> {
    let protocol = properties.get("security.protocol").unwrap_or_default().trim();
    let has_account = properties.get("sasl.jaas.config").is_some_and(|it| !it.trim().is_empty());
    let mechanism = properties.get("sasl.mechanism").and_then(|it| it.trim().parse().ok());
    let Some(mechanism): Option<Mechanism> = mechanism else { return Ok(None) };
    if has_account || !protocol.to_ascii_uppercase().starts_with("SASL") {
        return Ok(None);
    }
    let account = jvm.account(&["KafkaClient"], mechanism.login_module());
    Ok(account.map_err(Failure::Message)?.map(|account| account.to_string()))
}
