//! The directory of `kalda secure`: the certificate authority, the certificates, the settings of the
//! nodes, and the account of the administrator. Existing files stay as they are.

use std::fs;
use std::path::{Path, PathBuf};

use kalda_client::{HostPort, Properties};
use kalda_env::{Clock as _, OsRng, Rng as _, SystemClock};
use kalda_security::jaas::JaasConfig;
use kalda_security::sasl::ScramMechanism;
use kalda_security::sasl::scram::{HashedUser, ITERATIONS_DEFAULT, ScramCredential, salt};
use kalda_security::tls::authority::{Authority, KeyAndCertificate, Validity};

use super::cluster::NewNode;
use super::{AUTHORITY_DAYS, CONTROLLER_PORT, failed};
use crate::failure::Outcome;
use crate::whole_file::{self, Readers};

/// The name in the certificates of all nodes, which is a super user.
const NODE: &str = "kalda-node";
const ADMIN: &str = "admin";
/// The file with the settings of all nodes.
pub(super) const SHARED: &str = "shared.properties";
pub(super) const METRICS_TOKEN: &str = "metrics.token";
/// The administrator's first password. Nodes have only its hash.
const ADMIN_PASSWORD: &str = "admin.password";
const PLAIN_ACCOUNTS: &str = "listener.name.client.plain.sasl.jaas.config";
const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const SCRAM_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
const SECRET_LEN: usize = 24;

/// How the administrator logs in, with the password.
enum Admin {
    Scram(String),
    /// The existing nodes have this account in their files, so a new one needs it too.
    Plain(String),
}

/// The directory with the authority and the administrator's password. Existing files stay as they
/// are.
pub(super) struct Vault {
    pub(super) dir: PathBuf,
    authority: Authority,
    validity: Validity,
    admin: Admin,
}

impl Vault {
    pub(super) fn open(dir: &Path, days: u32) -> Outcome<Self> {
        fs::create_dir_all(dir).map_err(|error| failed(dir, &error))?;
        let dir = dir.canonicalize().map_err(|error| failed(dir, &error))?;
        let now_ms = u64::try_from(SystemClock::new().wall_ms().0).unwrap_or(0);
        let validity = |days| Validity { now_ms, days };
        let (key, certificate) = (dir.join("ca.key"), dir.join("ca.pem"));
        let authority = if key.exists() {
            let read = |path: &Path| fs::read_to_string(path).map_err(|error| failed(path, &error));
            let pem = KeyAndCertificate { key: read(&key)?, certificate: read(&certificate)? };
            Authority::load(&pem).map_err(|error| failed(&key, &error))?
        } else {
            let created = Authority::create("kalda-ca", validity(AUTHORITY_DAYS));
            let (authority, pem) = created.map_err(|error| failed(&key, &error))?;
            write_new(&certificate, &pem.certificate)?;
            write_new(&key, &pem.key)?;
            authority
        };
        let admin = match plain_password(&dir) {
            Some(password) => Admin::Plain(password),
            None => Admin::Scram(secret(&dir.join(ADMIN_PASSWORD))?),
        };
        Ok(Self { dir, authority, validity: validity(days), admin })
    }

    /// Creates the key store of a node, unless it exists.
    pub(super) fn certify(&self, host: &str, names: &[String]) -> Outcome {
        let file = format!("{host}.pem");
        if self.dir.join(&file).exists() {
            return Ok(());
        }
        let issued = self.authority.issue(NODE, names, self.validity);
        let issued = issued.map_err(|error| failed(&self.dir.join(&file), &error))?;
        self.write_new(&file, &format!("{}{}", issued.key, issued.certificate))?;
        Ok(())
    }

    /// Writes a file unless it exists. Returns whether it was written.
    pub(super) fn write_new(&self, file: &str, text: &str) -> Outcome<bool> {
        write_new(&self.dir.join(file), text)
    }

    /// The `server.properties` of one of several nodes. It has all that protects the node, so that Apache Kafka, which
    /// includes no file, is as safe with it.
    pub(super) fn server(&self, node: &NewNode, bootstrap_servers: &str, data: &Path) -> String {
        let NewNode { id, host, is_controller } = node;
        let host = HostPort { host: host.clone(), port: CONTROLLER_PORT };
        let at = |port: u16| HostPort { port, ..host.clone() };
        let (roles, listener, advertised) = match is_controller {
            true => (
                "broker,controller\ncontroller.quorum.auto.join.enable=true",
                ",CONTROLLER://:9093",
                format!(",CONTROLLER://{}", at(CONTROLLER_PORT)),
            ),
            false => ("broker", "", String::new()),
        };
        format!(
            "\
# Node {id} of a protected cluster. Clients log in at port 9092, nodes use certificates.
# Settings for all nodes belong in the included file.
config.include={}
node.id={id}
process.roles={roles}
controller.quorum.bootstrap.servers={bootstrap_servers}
listeners=CLIENT://:9092{listener},NODE://:9094
advertised.listeners=CLIENT://{}{advertised},NODE://{}
controller.listener.names=CONTROLLER
inter.broker.listener.name=NODE
listener.security.protocol.map=CLIENT:SASL_SSL,CONTROLLER:SSL,NODE:SSL
ssl.client.auth=required
listener.name.client.ssl.client.auth=none
log.dirs={}

{}",
            escaped(&self.dir.join(SHARED)),
            at(9092),
            at(9094),
            escaped(data),
            self.protection(&host.host)
        )
    }

    /// The settings that all nodes of a cluster with this many `hosts` share.
    pub(super) fn shared(&self, hosts: usize) -> Outcome<String> {
        // With fewer brokers, the setting would refuse every new topic.
        let unused = if hosts < 3 { "#" } else { "" };
        Ok(format!(
            "\
# The settings of all nodes. After a change, copy this file to each host, and restart one node after the other.
# A setting in a node's own file wins over the one here.

# A topic with three replicas needs two in sync for a write, unless min.insync.replicas says otherwise.
{unused}default.replication.factor=3

# A client loses its access within an hour after its password has changed.
connections.max.reauth.ms=3600000

metrics.listener=https://:9404
{}",
            self.accounts()?
        ))
    }

    /// The `server.properties` of a single machine.
    pub(super) fn local_server(&self, data: &Path) -> Outcome<String> {
        Ok(format!(
            "\
# A single node. Clients log in at port 9092.
listeners=CLIENT://:9092
listener.security.protocol.map=CLIENT:SASL_SSL
inter.broker.listener.name=CLIENT
log.dirs={}

{}
{}",
            escaped(data),
            self.protection("localhost"),
            self.accounts()?
        ))
    }

    /// The settings with the token for the metrics, and with the administrator of a new cluster.
    fn accounts(&self) -> Outcome<String> {
        let token = secret(&self.dir.join(METRICS_TOKEN))?;
        let mut text = format!(
            "# Prometheus needs the same token, from {METRICS_TOKEN}.\nmetrics.bearer.token={token}\n"
        );
        if let Admin::Scram(password) = &self.admin {
            let (mechanism, salt) = (ScramMechanism::Sha512, salt(&random::<32>()));
            let credential =
                ScramCredential::from_password(mechanism, password, salt, ITERATIONS_DEFAULT);
            let user = HashedUser { name: ADMIN.to_owned(), mechanism, credential };
            text += &format!(
                "\n# The hash of the administrator's first password. Change it with: kalda user alter admin --password-file FILE\nscram.initial.user={user}\n"
            );
        }
        Ok(text)
    }

    fn protection(&self, host: &str) -> String {
        let dir = escaped(&self.dir);
        let mechanisms = match &self.admin {
            Admin::Scram(_) => "SCRAM-SHA-512".to_owned(),
            Admin::Plain(password) => format!(
                "PLAIN,SCRAM-SHA-512\n{PLAIN_ACCOUNTS}={PLAIN_MODULE} required user_{ADMIN}=\"{password}\";"
            ),
        };
        format!(
            "\
ssl.keystore.type=PEM
ssl.keystore.location={dir}/{host}.pem
ssl.truststore.type=PEM
ssl.truststore.location={dir}/ca.pem

# Create users with: kalda user create NAME
sasl.enabled.mechanisms={mechanisms}
listener.name.client.scram-sha-512.sasl.jaas.config={SCRAM_MODULE} required;

authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:{ADMIN};User:CN={NODE}
"
        )
    }

    pub(super) fn client(&self, hosts: &[String]) -> String {
        let server = |host: &String| HostPort { host: host.clone(), port: 9092 }.to_string();
        let servers = hosts.iter().map(server).collect::<Vec<_>>().join(",");
        let (mechanism, module, password) = match &self.admin {
            Admin::Scram(password) => ("SCRAM-SHA-512", SCRAM_MODULE, password),
            Admin::Plain(password) => ("PLAIN", PLAIN_MODULE, password),
        };
        format!(
            "\
# The administrator's settings for every client and tool.
bootstrap.servers={servers}
security.protocol=SASL_SSL
sasl.mechanism={mechanism}
sasl.jaas.config={module} required username=\"{ADMIN}\" password=\"{password}\";
ssl.truststore.type=PEM
ssl.truststore.location={}/ca.pem
",
            escaped(&self.dir)
        )
    }
}

/// The administrator's password, if the files of the existing nodes have it as an account of PLAIN.
fn plain_password(dir: &Path) -> Option<String> {
    let files = fs::read_dir(dir).ok()?.filter_map(|entry| Some(entry.ok()?.path()));
    let mut files = files.filter(|path| path.extension().is_some_and(|kind| kind == "properties"));
    files.find_map(|path| {
        let settings = Properties::from_bytes(&fs::read(path).ok()?);
        let jaas = settings.get(PLAIN_ACCOUNTS)?.parse::<JaasConfig>().ok()?;
        jaas.option(&format!("user_{ADMIN}")).map(str::to_owned)
    })
}

/// The secret in a file, which is created if it does not exist.
fn secret(path: &Path) -> Outcome<String> {
    const LETTERS: &[u8; 32] = b"abcdefghijkmnpqrstuvwxyz23456789";
    let letters = random::<SECRET_LEN>().map(|byte| char::from(LETTERS[usize::from(byte % 32)]));
    write_new(path, &(String::from_iter(letters) + "\n"))?;
    let text = fs::read_to_string(path).map_err(|error| failed(path, &error))?;
    Ok(text.trim().to_owned())
}

fn random<const LEN: usize>() -> [u8; LEN] {
    let mut bytes = [0; LEN];
    OsRng.fill(&mut bytes);
    bytes
}

/// A path as the value in a properties file, which is read as ISO-8859-1.
fn escaped(path: &Path) -> String {
    let unit = |unit: u16| match u8::try_from(unit) {
        Ok(byte @ b' '..=b'~') if byte != b'\\' => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    path.to_string_lossy().encode_utf16().map(unit).collect()
}

/// Writes a file that only its owner can read, unless it exists.
fn write_new(path: &Path, text: &str) -> Outcome<bool> {
    whole_file::write_new(path, text, Readers::Owner).map_err(|error| failed(path, &error))
}
