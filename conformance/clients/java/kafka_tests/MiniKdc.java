package org.apache.kafka.security.minikdc;

import java.io.File;
import java.util.List;
import java.util.Properties;

/** Takes the place of the Kerberos server of Kafka's tests, whose libraries are not there. Tests with other mechanisms only load it. */
public class MiniKdc {
    public MiniKdc(Properties settings, File directory) {
        throw new UnsupportedOperationException("only in Java: Kerberos");
    }

    public static Properties createConfig() {
        return new Properties();
    }

    public void start() {
    }

    public void stop() {
    }

    public void createPrincipal(File keytab, List<String> principals) {
    }
}
