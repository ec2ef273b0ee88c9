//! Settings from files, variables and the command line.

use super::*;
use crate::config::settings::RACK_AWARE_SELECTOR;

fn load(file: &str) -> Result<(BrokerConfig, Vec<Warning>), ConfigError> {
    BrokerConfig::load(Some(file.as_bytes()), [], &[])
}

#[test]
fn the_defaults_configure_a_broker() {
    let (config, warnings) = BrokerConfig::load(None, [], &[]).unwrap();
    assert_eq!(config.node_id, BrokerId(1));
    assert_eq!(config.log_dirs, [PathBuf::from("kalda-data")]);
    assert_eq!(config.listeners[0].advertised, AdvertisedHost::AsDialled { port: 0 });
    assert_eq!(config.listeners[0].port, 9092);
    assert_eq!(config.settings.topics.partitions, 1);
    assert!(warnings.is_empty());
}

#[test]
fn a_node_with_bootstrap_addresses_of_other_nodes_is_not_alone() {
    let is_alone = |servers: &str| {
        let file = format!(
            "listeners=PLAINTEXT://:9092,CONTROLLER://b:9093\ncontroller.quorum.bootstrap.servers={servers}\n"
        );
        load(&file).unwrap().0.is_alone()
    };
    assert!(is_alone("localhost:9093") && is_alone("b:9093") && is_alone(""));
    assert!(!is_alone("a:9093") && !is_alone("localhost:9095") && !is_alone("a:9093,b:9093"));
}

#[test]
fn brokers_use_the_listener_with_the_protocol_that_is_set_for_them() {
    let chosen = |listeners: &str| {
        let file = format!(
            "security.inter.broker.protocol=SASL_PLAINTEXT\nlisteners={listeners}\n\
             sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.inter.broker.protocol=PLAIN\n\
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,A:SASL_PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT\n"
        );
        load(&file).map(|(config, _)| config.inter_broker_listener).map_err(|error| error.0)
    };
    assert_eq!(chosen("PLAINTEXT://:1,A://:2,SASL_PLAINTEXT://:3").unwrap(), "SASL_PLAINTEXT");
    assert_eq!(chosen("PLAINTEXT://:1,A://:2").unwrap(), "A");
    assert!(chosen("PLAINTEXT://:1").unwrap_err().contains("no listener has this protocol"));
}

#[test]
fn an_unknown_replica_selector_is_rejected() {
    let of = |class: &str| load(&format!("replica.selector.class={class}\n")).map(|_| ());
    assert_eq!(of(""), Ok(()));
    assert_eq!(of(RACK_AWARE_SELECTOR), Ok(()));
    let error = of("com.example.Nearest").unwrap_err().0;
    assert!(error.starts_with("replica.selector.class: `com.example.Nearest` is not known"));
}

#[test]
fn the_properties_file_of_kafka_4_is_valid() {
    let stock = "process.roles=broker,controller\nnode.id=1\n\
        controller.quorum.bootstrap.servers=localhost:9093\n\
        listeners=PLAINTEXT://:9092,CONTROLLER://:9093\n\
        inter.broker.listener.name=PLAINTEXT\n\
        advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093\n\
        controller.listener.names=CONTROLLER\n\
        listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n\
        num.network.threads=3\nlog.dirs=/tmp/kraft-combined-logs\nnum.partitions=1\n\
        offsets.topic.replication.factor=1\nlog.retention.hours=168\n";
    let (config, warnings) = load(stock).unwrap();
    assert_eq!(warnings, []);
    assert_eq!(config.listeners.len(), 2);
    assert!(config.listeners[1].is_controllers);
    let fixed = AdvertisedHost::Fixed { host: "localhost".into(), port: 9092 };
    assert_eq!(config.listeners[0].advertised, fixed);
}

#[test]
fn warnings_suggest_a_similar_setting_or_the_replacement() {
    let (_, warnings) = load(
        "advertised.host.name=a\nbroker.id=1\nnum.partition=1\nport=9092\nzookeeper.connect=x:2181\n",
    )
    .unwrap();
    let expected = [
        "`advertised.host.name` is ignored, Kafka removed it: use `advertised.listeners`, such as PLAINTEXT://HOST:9092",
        "`broker.id` is the old name of `node.id`",
        "`num.partition` is not a setting; did you mean `num.partitions`?",
        "`port` is ignored, Kafka removed it: use `listeners`, such as PLAINTEXT://:9092",
    ];
    let warnings: Vec<&str> = warnings.iter().map(|Warning(text)| text.as_str()).collect();
    assert_eq!(warnings[..4], expected);
    assert!(warnings[4].starts_with("`zookeeper.connect` is ignored"));
}

#[test]
fn a_near_miss_of_a_setting_that_protects_or_keeps_records_is_refused() {
    for (line, meant) in [
        ("authorizer.class=kafka.Authorizer", "authorizer.class.name"),
        ("metrics.bearer.tokn=secret", "metrics.bearer.token"),
        ("listeners.name.client.ssl.client.auth=required", "listener.name.client.ssl.client.auth"),
        ("log.retention.hour=-1", "log.retention.hours"),
        ("LOG_RETENTION_HOURS=-1", "log.retention.hours"),
        ("retention.ms=-1", "log.retention.ms"),
        ("cleanup.policy=compact", "log.cleanup.policy"),
        ("super.user=User:admin", "super.users"),
        ("listener=SSL://:9093", "listeners"),
        ("backup.keyfile=/key", "backup.key.file"),
        ("delete.topic.enabled=false", "delete.topic.enable"),
        ("deleted.topic.retention.hours=48", "deleted.topic.retention.ms"),
    ] {
        let refusal = load(line).unwrap_err().0;
        assert!(refusal.contains(&format!("did you mean `{meant}`?")), "{refusal}");
    }
    let variable = [("KAFKA_AUTHORIZER_CLASS".to_owned(), "kafka.Authorizer".to_owned())];
    let refusal = BrokerConfig::load(None, variable, &[]).unwrap_err().0;
    assert!(refusal.contains("did you mean `KAFKA_AUTHORIZER_CLASS_NAME`?"), "{refusal}");
    // Files and variables for Kafka often have these.
    for line in [
        "log.retention.hour=",
        "security.protocol=SASL_SSL",
        "sasl.mechanism=PLAIN",
        "confluent.license.topic.replication.factor=1",
    ] {
        assert_eq!(load(line).map(|(_, warnings)| warnings.len()), Ok(1), "{line}");
    }
}

#[test]
fn settings_for_unsupported_protection_are_rejected() {
    for line in [
        "authorizer.class.name=com.example.Authorizer",
        "super.users=User:admin",
        "allow.everyone.if.no.acl.found=false",
        "create.topic.policy.class.name=com.example.Policy",
        "alter.config.policy.class.name=com.example.Policy",
        "topic.rule.shop=replicas=3",
        "client.quota.callback.class=com.example.Quotas",
        "quota.producer.default=1048576",
        "sasl.server.callback.handler.class=com.example.Directory",
        "sasl.login.callback.handler.class=com.example.Login",
        "sasl.oauthbearer.jwt.validator.class=com.example.Tokens",
        "ssl.engine.factory.class=com.example.Tls",
        "ssl.trustmanager.algorithm=Spiffe",
        "security.providers=com.example.Certified",
        "listener.name.plaintext.plain.sasl.server.callback.handler.class=com.example.Directory",
        "listener.name.plaintext.ssl.engine.factory.class=com.example.Tls",
        "listener.name.plaintext.max.connections.per.ip=10",
    ] {
        let refusal = load(line).unwrap_err().to_string();
        let name = line.split('=').next().unwrap();
        assert!(refusal.contains(name) && refusal.to_lowercase().contains("remove"), "{refusal}");
    }
    let users = [("KAFKA_CLIENT_USERS".to_owned(), "alice".to_owned())];
    let refusal = BrokerConfig::load(None, users, &[]).unwrap_err().to_string();
    assert!(refusal.starts_with("KAFKA_CLIENT_PASSWORDS has 0 passwords for 1 users"), "{refusal}");
    assert!(load("allow.everyone.if.no.acl.found=true\nsuper.users=").is_ok());
}

#[test]
fn an_advertised_address_without_a_host_keeps_its_port() {
    let (config, _) = load("advertised.listeners=PLAINTEXT://:19092").unwrap();
    assert_eq!(config.listeners[0].advertised, AdvertisedHost::AsDialled { port: 19092 });
}

#[test]
fn the_file_may_contain_any_bytes() {
    let file = &b"# f\xfcr alle\nnum.partitions=3  \n"[..];
    let (config, warnings) = BrokerConfig::load(Some(file), [], &[]).unwrap();
    assert_eq!((config.settings.topics.partitions, warnings.len()), (3, 0));
}

#[test]
fn environment_variables_can_set_the_listeners() {
    let load = |variables: &[(&str, &str)]| {
        let owned = variables.iter().map(|(name, value)| ((*name).into(), (*value).into()));
        let file = Some(&b"listeners=PLAINTEXT://:9092"[..]);
        let (config, _) = BrokerConfig::load(file, owned.collect::<Vec<_>>(), &[]).unwrap();
        let shown = |it: &Listener| format!("{}://{}:{}", it.name, it.host, it.port);
        (config.listeners.iter().map(shown).collect::<Vec<_>>().join(","), config)
    };
    let advertised = ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://kafka:19092");
    let (listeners, config) = load(&[advertised]);
    assert_eq!(listeners, "PLAINTEXT://0.0.0.0:19092");
    let fixed = AdvertisedHost::Fixed { host: "kafka".into(), port: 19092 };
    assert_eq!(config.listeners[0].advertised, fixed);
    let (listeners, _) = load(&[advertised, ("KAFKA_LISTENERS", "PLAINTEXT://:9093")]);
    assert_eq!(listeners, "PLAINTEXT://:9093");
    let (listeners, config) =
        load(&[("KAFKA_CFG_LISTENERS", "PLAINTEXT://:9094"), ("KAFKA_KRAFT_CLUSTER_ID", "x")]);
    assert_eq!((&*listeners, config.cluster_id.as_deref()), ("PLAINTEXT://:9094", Some("x")));
}

#[test]
fn precedence_is_file_then_environment_then_command_line() {
    let environment = [("KAFKA_NUM_PARTITIONS".to_owned(), "2".to_owned())];
    let file = Some(&b"num.partitions=1\nnode.id=7"[..]);
    let (config, _) = BrokerConfig::load(file, environment.clone(), &[]).unwrap();
    assert_eq!((config.settings.topics.partitions, config.node_id), (2, BrokerId(7)));
    let overrides = [("num.partitions".to_owned(), "3".to_owned())];
    let (config, _) = BrokerConfig::load(file, environment, &overrides).unwrap();
    assert_eq!(config.settings.topics.partitions, 3);
}

#[test]
fn errors_are_one_line() {
    for (file, says) in [
        (
            "num.partitions=many",
            "Invalid value many for configuration num.partitions: Not a number of type INT",
        ),
        (
            "advertised.listeners=PLAINTEXT://0.0.0.0:9092",
            "advertised.listeners cannot use the nonroutable meta-address 0.0.0.0.",
        ),
        (
            "listeners=EXTERNAL://:9093",
            "listener.security.protocol.map: No security protocol defined for listener EXTERNAL",
        ),
        ("node.id=1\nbroker.id=2", "You must set `node.id` to the same value as `broker.id`"),
        (
            "process.roles=broker",
            "controller.quorum.bootstrap.servers: a node that is only a broker",
        ),
        ("process.roles=controller", "listeners: a node that is only a controller"),
        (
            "controller.quorum.voters=1@a:9093,2@b:9093",
            "listeners: a controller with other nodes needs a listener",
        ),
        (
            "controller.quorum.voters=2@b:9093",
            "controller.quorum.voters: node 1 has the controller role",
        ),
        (
            "group.consumer.session.timeout.ms=10000",
            "group.consumer.session.timeout.ms must be greater than or equal to group.consumer.min.session.timeout.ms",
        ),
        (
            "group.share.assignment.interval.ms=20000",
            "group.share.assignment.interval.ms must be less than or equal to group.share.max.assignment.interval.ms",
        ),
        (
            "group.consumer.assignors=com.example.Mine",
            "group.consumer.assignors: `com.example.Mine` is not known",
        ),
        (
            "group.share.assignors=simple,com.example.Mine",
            "group.share.assignors: `com.example.Mine` is not known; Kalda has simple",
        ),
        ("inter.broker.listener.name=X", "inter.broker.listener.name must be a listener name"),
        ("log.dirs=/a,/a", "log.dirs: `/a` is named twice"),
        (
            "max.connections.per.ip.overrides=10.0.0.1:9,10.0.0.2",
            "max.connections.per.ip.overrides: `10.0.0.2` is not an address and a number",
        ),
        (
            "listener.name.plaintext.max.connections=x",
            "Invalid value x for configuration max.connections",
        ),
        (
            "request.timeout.ms=-5",
            "Invalid value -5 for configuration request.timeout.ms: Value must be at least 0",
        ),
        (
            "default.replication.factor=40000",
            "Invalid value 40000 for configuration default.replication.factor: Value is too large",
        ),
        (
            "leader.imbalance.check.interval.seconds=9223372036854775807",
            "Invalid value 9223372036854775807 for configuration leader.imbalance.check.interval.seconds: Value is too large",
        ),
    ] {
        let error = load(file).unwrap_err().to_string();
        assert!(error.starts_with(says), "{error}");
        assert!(!error.contains('\n'));
    }
}

/// The classes that Kafka's documentation names for signed tokens.
#[test]
fn kafkas_own_classes_are_accepted() {
    let package = "org.apache.kafka.common.security.oauthbearer";
    let file = format!(
        "listener.name.plaintext.oauthbearer.sasl.server.callback.handler.class={package}.OAuthBearerValidatorCallbackHandler\n\
         listener.name.plaintext.oauthbearer.sasl.login.callback.handler.class={package}.OAuthBearerLoginCallbackHandler\n\
         sasl.oauthbearer.jwt.validator.class={package}.BrokerJwtValidator\n\
         ssl.engine.factory.class=org.apache.kafka.common.security.ssl.DefaultSslEngineFactory\n\
         ssl.trustmanager.algorithm=SunX509\n"
    );
    assert_eq!(load(&file).unwrap().1, []);
}

/// `echo` ends a file with a line break.
#[test]
fn blanks_around_a_value_are_cut_wherever_it_comes_from() {
    let home = tempfile::tempdir().unwrap();
    std::fs::write(home.path().join("rack"), " a b\r\n").unwrap();
    let file = format!(
        "config.providers=dir\n\
         config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider\n\
         broker.rack=${{dir:{}:rack}}\n",
        home.path().display()
    );
    let variables = [("KAFKA_SSL_ENDPOINT_IDENTIFICATION_ALGORITHM".to_owned(), " ".to_owned())];
    let (config, _) = BrokerConfig::load(Some(file.as_bytes()), variables, &[]).unwrap();
    assert_eq!(config.values["broker.rack"], "a b");
    assert_eq!(config.values["ssl.endpoint.identification.algorithm"], "");
}

/// Such a setting could leave a listener without protection.
#[test]
fn misspelt_settings_of_listeners_are_refused_if_they_protect_one() {
    let file = "listeners=CLIENT://:9092\nlistener.security.protocol.map=CLIENT:PLAINTEXT,OTHER:SSL\n\
        listener.name.client.ssl.client.auth=required\nlistener.name.other.ssl.keystore.type=PEM\n\
        listener.name.client.plain.sasl.jaas.config=x\n";
    assert_eq!(load(file).unwrap().1, []);
    for (line, expected) in [
        (
            "listener.name.clients.ssl.client.auth=required",
            "`listener.name.client.ssl.client.auth`",
        ),
        ("listener.name.CLIENT.ssl.client.auth=required", "`listener.name.client.ssl.client.auth`"),
        ("listener.name.client.ssl.clientauth=required", "did you mean `ssl.client.auth`"),
        ("listener.name.client.plain.sasl.jass.config=x", "did you mean `sasl.jaas.config`"),
    ] {
        let refusal = load(&format!("{file}{line}\n")).unwrap_err().0;
        assert!(refusal.contains(expected), "{refusal}");
    }
    for (line, expected) in [
        ("listener.name.elsewhere.ssl.client.auth=required", "no listener has this name"),
        ("listener.name.client.max.conections=5", "did you mean `max.connections`"),
    ] {
        let (_, warnings) = load(&format!("{file}{line}\n")).unwrap();
        assert!(warnings.len() == 1 && warnings[0].0.contains(expected), "{warnings:?}");
    }
}
