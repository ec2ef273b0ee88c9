//! Translates the client settings of librdkafka, kcat and rpk to those of Java. If a file has both, Java's name counts.
//!
//! <https://github.com/confluentinc/librdkafka/blob/master/CONFIGURATION.md>,
//! <https://docs.redpanda.com/docs/reference/rpk/rpk-x-options/>

use kalda_client::Properties;

const PROTOCOL: &str = "security.protocol";
const MECHANISM: &str = "sasl.mechanism";
const ACCOUNT: &str = "sasl.jaas.config";
const USER: &str = "sasl.username";
const PASSWORD: &str = "sasl.password";
const AUTHORITY: &str = "ssl.ca.location";
const CERTIFICATE: &str = "ssl.certificate.location";
const KEY: &str = "ssl.key.location";
const OAUTH_CLIENT: &str = "sasl.oauthbearer.client.id";

/// Other names, and the usual ones.
const SYNONYMS: &[(&str, &str)] = &[
    ("brokers", "bootstrap.servers"),
    ("compression.codec", "compression.type"),
    ("fetch.wait.max.ms", "fetch.max.wait.ms"),
    ("metadata.broker.list", "bootstrap.servers"),
    ("pass", PASSWORD),
    ("sasl.mechanisms", MECHANISM),
    (OAUTH_CLIENT, "sasl.oauthbearer.client.credentials.client.id"),
    ("sasl.oauthbearer.client.secret", "sasl.oauthbearer.client.credentials.client.secret"),
    ("tls.ca", AUTHORITY),
    ("tls.cert", CERTIFICATE),
    ("tls.key", KEY),
    ("user", USER),
];

/// The usual name of a setting that has several.
#[must_use]
pub fn usual_name(name: &str) -> &str {
    SYNONYMS.iter().find(|(other, _)| *other == name).map_or(name, |(_, usual)| usual)
}

/// Reads a file of settings. One with librdkafka's password is in UTF-8 and has no escapes, as kcat reads it.
#[must_use]
pub fn read_file(bytes: &[u8]) -> Properties {
    let of_java = Properties::from_bytes(bytes);
    let is_of_kcat = of_java.get(PASSWORD).is_some() && of_java.get(ACCOUNT).is_none();
    let text = str::from_utf8(bytes).ok().filter(|it| is_of_kcat && !is_profile(it));
    let of_kcat = |text: &str| {
        let mut settings = Properties::default();
        let lines = text.trim_start_matches('\u{feff}').split(['\n', '\r']).map(str::trim);
        for line in lines.filter(|it| !it.is_empty() && !it.starts_with('#')) {
            let (name, value) = line.split_once('=')?;
            settings.set(name.trim_end(), value.trim_start());
        }
        Some(settings)
    };
    text.and_then(of_kcat).unwrap_or(of_java)
}

/// A profile keeps the names that the user has typed, and writes each special character as `\uXXXX`.
fn is_profile(text: &str) -> bool {
    let is_escape = |rest: &str| match rest.as_bytes() {
        [b'u', digits @ ..] => {
            digits.first_chunk::<4>().is_some_and(|it| it.iter().all(u8::is_ascii_hexdigit))
        }
        _ => false,
    };
    text.contains('\\') && text.is_ascii() && text.split('\\').skip(1).all(is_escape)
}

/// Adds the settings of a command line to those of a file. They replace what the file says in other words.
pub fn overlay(file: &mut Properties, typed: Properties) {
    for (name, _) in typed.iter() {
        let usual = usual_name(name);
        let of_java: &[&str] = match usual {
            USER | PASSWORD => &[ACCOUNT],
            AUTHORITY => &["ssl.truststore.location", "ssl.truststore.certificates"],
            CERTIFICATE | KEY => &["ssl.keystore.location", "ssl.keystore.key"],
            _ => &[],
        };
        for replaced in of_java.iter().chain([&usual]) {
            file.remove(replaced);
        }
    }
    file.extend(typed);
}

/// Resolves references to providers, and translates the settings.
///
/// # Errors
/// A reference or a file cannot be read, or half of a login is missing.
pub fn translate(settings: &mut Properties) -> Result<(), String> {
    settings.resolve().map_err(|error| error.to_string())?;
    let protocol = choose_protocol(settings);
    if settings.get(OAUTH_CLIENT).is_some() {
        set_default(
            settings,
            ACCOUNT,
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;",
        );
    }
    for (other, usual) in SYNONYMS {
        if let Some(value) = settings.remove(other) {
            set_default(settings, usual, &value);
        }
    }
    if protocol.starts_with("SASL") {
        translate_login(settings)?;
    }
    if protocol.ends_with("SSL") {
        translate_tls(settings)?;
    }
    Ok(())
}

/// The value of `sasl.jaas.config` for a password.
#[must_use]
pub fn account(mechanism: &str, [user, password]: [&str; 2]) -> String {
    let module = if mechanism == "PLAIN" { "plain.Plain" } else { "scram.Scram" };
    let [user, password] = [user, password].map(|it| it.replace('\\', "\\\\").replace('"', "\\\""));
    format!(
        r#"org.apache.kafka.common.security.{module}LoginModule required username="{user}" password="{password}";"#
    )
}

/// rpk has no `security.protocol`: a login switches SASL on, and each file switches TLS on.
fn choose_protocol(settings: &mut Properties) -> String {
    let is_enabled =
        settings.remove("tls.enabled").is_some_and(|it| !it.trim().eq_ignore_ascii_case("false"));
    let has = |name| settings.get(name).is_some();
    let given = settings.get(PROTOCOL).unwrap_or("PLAINTEXT").trim().to_ascii_uppercase();
    let mut protocol = given.clone();
    if is_enabled || has("tls.ca") || has("tls.cert") {
        protocol = protocol.replace("PLAINTEXT", "SSL");
    }
    if has("user") && has("pass") && !protocol.starts_with("SASL") {
        protocol.insert_str(0, "SASL_");
    }
    if protocol != given {
        settings.set(PROTOCOL, &protocol);
    }
    protocol
}

fn translate_login(settings: &mut Properties) -> Result<(), String> {
    match [USER, PASSWORD].map(|name| settings.remove(name)) {
        _ if settings.get(ACCOUNT).is_some() => {}
        [None, None] => {}
        [Some(user), Some(password)] => {
            let mechanism =
                settings.get(MECHANISM).unwrap_or("SCRAM-SHA-512").trim().to_ascii_uppercase();
            settings.set(ACCOUNT, account(&mechanism, [&user, &password]));
            settings.set(MECHANISM, mechanism);
        }
        _ => return Err(format!("A login needs both {USER} and {PASSWORD}")),
    }
    Ok(())
}

fn translate_tls(settings: &mut Properties) -> Result<(), String> {
    const HOST_NAMES: &str = "ssl.endpoint.identification.algorithm";
    if settings.get(HOST_NAMES) == Some("none") {
        settings.set(HOST_NAMES, "");
    }
    let lacks = |names: [&str; 2]| names.iter().all(|name| settings.get(name).is_none());
    let lacks_trust = lacks(["ssl.truststore.location", "ssl.truststore.certificates"]);
    let lacks_key = lacks(["ssl.keystore.location", "ssl.keystore.key"]);
    // librdkafka takes `probe` for the authorities of the system.
    if let Some(path) = settings.remove(AUTHORITY).filter(|it| lacks_trust && it != "probe") {
        settings.set("ssl.truststore.type", "PEM");
        match std::fs::read_dir(&path) {
            Ok(directory) => {
                let texts =
                    directory.filter_map(|it| std::fs::read_to_string(it.ok()?.path()).ok());
                let all = Vec::from_iter(texts.filter(|it| it.contains("BEGIN CERTIFICATE")));
                if all.is_empty() {
                    return Err(format!(
                        "{AUTHORITY}: {path} has no file with a certificate in PEM"
                    ));
                }
                settings.set("ssl.truststore.certificates", all.join("\n"));
            }
            Err(_) => settings.set("ssl.truststore.location", path),
        }
    }
    for (name, inline) in
        [(CERTIFICATE, "ssl.keystore.certificate.chain"), (KEY, "ssl.keystore.key")]
    {
        if let Some(path) = settings.remove(name).filter(|_| lacks_key) {
            let text = std::fs::read_to_string(&path)
                .map_err(|error| format!("{name}: {path} cannot be read: {error}"))?;
            settings.set("ssl.keystore.type", "PEM");
            settings.set(inline, text);
        }
    }
    Ok(())
}

fn set_default(settings: &mut Properties, name: &str, value: &str) {
    if settings.get(name).is_none() {
        settings.set(name, value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translated(file: &str, typed: &str) -> Result<Properties, String> {
        let [mut file, typed] = [file, typed].map(|it| Properties::parse(&it.replace(' ', "\n")));
        overlay(&mut file, typed);
        translate(&mut file).map(|()| file)
    }

    #[test]
    fn the_names_of_rpk_add_protection_and_never_remove_it() {
        for (file, typed, protocol) in [
            ("", "user=a pass=b", Some("SASL_PLAINTEXT")),
            ("", "user=a pass=b tls.ca=c", Some("SASL_SSL")),
            ("security.protocol=sasl_plaintext", "tls.enabled=true", Some("SASL_SSL")),
            ("security.protocol=SSL", "tls.enabled=false", Some("SSL")),
            ("sasl.username=a sasl.password=b", "", None),
        ] {
            assert_eq!(translated(file, typed).unwrap().get(PROTOCOL), protocol, "{typed}");
        }
    }

    #[test]
    fn a_password_of_librdkafka_is_read_as_kcat_reads_it() {
        for (file, password) in [
            ("# a\r\nsasl.password=grüße\r\n", "grüße"),
            ("sasl.password=a\\bc\\\nsasl.username=b", "a\\bc\\"),
            ("sasl.password=gr\\u00fc\\u005c\n", "grü\\"),
            ("sasl.password: a\\\\b", "a\\b"),
        ] {
            assert_eq!(read_file(file.as_bytes()).get(PASSWORD), Some(password));
        }
    }

    #[test]
    fn the_authorities_can_be_in_a_directory() {
        let directory = tempfile::tempdir().unwrap();
        let file = format!("security.protocol=SSL ssl.ca.location={}", directory.path().display());
        std::fs::write(directory.path().join("README"), "other").unwrap();
        assert!(translated(&file, "").unwrap_err().contains("no file with a certificate"));
        let pem = "-----BEGIN CERTIFICATE-----";
        std::fs::write(directory.path().join("5ed36f99.0"), pem).unwrap();
        assert_eq!(translated(&file, "").unwrap().get("ssl.truststore.certificates"), Some(pem));
    }

    #[test]
    fn a_typed_login_replaces_that_of_the_file() {
        let file = "security.protocol=SASL_SSL sasl.mechanisms=PLAIN sasl.jaas.config=admin sasl.username=unused";
        assert_eq!(translated(file, "").unwrap().get(ACCOUNT), Some("admin"));
        let typed = translated(file, "user=a pass=\"").unwrap();
        assert!(
            typed
                .get(ACCOUNT)
                .unwrap()
                .ends_with(r#"PlainLoginModule required username="a" password="\"";"#)
        );
        assert!(translated(file, "user=a").is_err());
    }
}
