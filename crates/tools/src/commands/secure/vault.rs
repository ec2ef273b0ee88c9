//! The directory of `kalda secure`: the certificate authority, the certificates, the settings of the
//! nodes, and the account of the administrator. Existing files stay as they are.

use std::fs;
use std::path::{Path, PathBuf};

use kalda_client::{HostPort, Properties};
use kalda_env::{Clock as _, OsRng, Rng as _, SystemClock};
use kalda_security::jaas::JaasConfig;
use kalda_security::tls::authority::{Authority, KeyAndCertificate, Validity};

use super::cluster::NewNode;
use super::{AUTHORITY_DAYS, CONTROLLER_PORT, failed};
use crate::failure::Outcome;
use crate::whole_file::{self, Readers};

/// The name in the certificates of all nodes, which is a super user.
const NODE: &str = "kalda-node";
const ADMIN: &str = "admin";
/// The setting of a node with the administrator's password.
const ADMIN_ACCOUNT: &str = "listener.name.client.plain.sasl.jaas.config";
const PASSWORD_LEN: usize = 24;

/// The directory with the authority and the administrator's password. Existing files stay as they
/// are.
pub(super) struct Vault {
    pub(super) dir: PathBuf,
    authority: Authority,
    validity: Validity,
    password: String,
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
        let password = known_password(&dir).unwrap_or_else(new_password);
        Ok(Self { dir, authority, validity: validity(days), password })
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

    /// The `server.properties` of one of several nodes.
    pub(super) fn server(&self, node: &NewNode, bootstrap_servers: &str) -> String {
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
node.id={id}
process.roles={roles}
controller.quorum.bootstrap.servers={bootstrap_servers}
listeners=CLIENT://:9092{listener},NODE://:9094
advertised.listeners=CLIENT://{}{advertised},NODE://{}
controller.listener.names=CONTROLLER
inter.broker.listener.name=NODE
listener.security.protocol.map=CLIENT:SASL_SSL,CONTROLLER:SSL,NODE:SSL
ssl.client.auth=required
log.dirs=kalda-data

{}",
            at(9092),
            at(9094),
            self.protection(&host.host)
        )
    }

    /// The `server.properties` of a single machine.
    pub(super) fn local_server(&self) -> String {
        format!(
            "\
# A single node. Clients log in at port 9092.
listeners=CLIENT://:9092
listener.security.protocol.map=CLIENT:SASL_SSL
inter.broker.listener.name=CLIENT
log.dirs=kalda-data

{}",
            self.protection("localhost")
        )
    }

    fn protection(&self, host: &str) -> String {
        let (dir, password) = (self.dir.display(), &self.password);
        format!(
            "\
ssl.keystore.type=PEM
ssl.keystore.location={dir}/{host}.pem
ssl.truststore.type=PEM
ssl.truststore.location={dir}/ca.pem

# The administrator. Create other users with: kalda user create NAME
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512
{ADMIN_ACCOUNT}=org.apache.kafka.common.security.plain.PlainLoginModule required user_{ADMIN}=\"{password}\";
listener.name.client.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;

authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:{ADMIN};User:CN={NODE}
"
        )
    }

    pub(super) fn client(&self, hosts: &[String]) -> String {
        let server = |host: &String| HostPort { host: host.clone(), port: 9092 }.to_string();
        let servers = hosts.iter().map(server).collect::<Vec<_>>().join(",");
        format!(
            "\
# The administrator's settings for every client and tool.
bootstrap.servers={servers}
security.protocol=SASL_SSL
sasl.mechanism=PLAIN
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username=\"{ADMIN}\" password=\"{}\";
ssl.truststore.type=PEM
ssl.truststore.location={}/ca.pem
",
            self.password,
            self.dir.display()
        )
    }
}

/// The administrator's password in the files of an earlier call: those of the nodes, or
/// `client.properties`.
fn known_password(dir: &Path) -> Option<String> {
    let files = fs::read_dir(dir).ok()?.filter_map(|entry| Some(entry.ok()?.path()));
    let mut files = files.filter(|path| path.extension().is_some_and(|kind| kind == "properties"));
    files.find_map(|path| {
        let settings = Properties::from_bytes(&fs::read(path).ok()?);
        let option = |setting: &str, name: &str| {
            let jaas = settings.get(setting)?.parse::<JaasConfig>().ok()?;
            jaas.option(name).map(str::to_owned)
        };
        option(ADMIN_ACCOUNT, &format!("user_{ADMIN}"))
            .or_else(|| option("sasl.jaas.config", "password"))
    })
}

fn new_password() -> String {
    let mut bytes = [0; PASSWORD_LEN];
    OsRng.fill(&mut bytes);
    const LETTERS: &[u8; 32] = b"abcdefghijkmnpqrstuvwxyz23456789";
    bytes.iter().map(|byte| char::from(LETTERS[usize::from(byte % 32)])).collect()
}

/// Writes a file that only its owner can read, unless it exists.
fn write_new(path: &Path, text: &str) -> Outcome<bool> {
    whole_file::write_new(path, text, Readers::Owner).map_err(|error| failed(path, &error))
}
