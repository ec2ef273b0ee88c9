package org.apache.kafka.common.test.junit;

import java.io.IOException;
import java.io.InputStream;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.Properties;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.message.SaslAuthenticateRequestData;
import org.apache.kafka.common.message.SaslHandshakeRequestData;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.SaslAuthenticateRequest;
import org.apache.kafka.common.requests.SaslAuthenticateResponse;
import org.apache.kafka.common.requests.SaslHandshakeRequest;
import org.apache.kafka.server.IntegrationTestUtils;

/** A listener beside those of the test. The runner uses it, whatever the security of the test is. */
final class OwnListener {
    static final String NAME = "TESTS";
    /** Has all permissions. */
    static final String ADMIN = "tests";
    private static final String LOGIN = "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"%1$s\" password=\"%1$s\"";

    private OwnListener() {
    }

    static void addTo(Properties settings, int port) {
        append(settings, "listeners", ",", NAME + "://localhost:" + port);
        append(settings, "listener.security.protocol.map", ",", NAME + ":SASL_PLAINTEXT");
        accept(settings, NAME, ADMIN);
        if (settings.containsKey("authorizer.class.name")) {
            append(settings, "super.users", ";", "User:" + ADMIN);
        }
    }

    /**
     * Some tests decide in Java which user has a connection: the one of the listener. Here a forwarder logs in as that user. The
     * brokers keep the anonymous user, which gets all permissions.
     */
    static void logInClients(Properties settings, String listener, String user) throws IOException {
        append(settings, "super.users", ";", "User:ANONYMOUS");
        String listeners = settings.getProperty("listeners");
        String address = Stream.of(listeners.split(",")).filter(one -> one.startsWith(listener + ":")).findFirst().orElse(null);
        if (address == null) {
            return;
        }
        ServerSocket forwarder = new ServerSocket(KaldaNode.freePort());
        settings.setProperty("advertised.listeners",
                listeners.replace(address, listener + "://localhost:" + forwarder.getLocalPort()));
        settings.setProperty("listener.security.protocol.map",
                settings.getProperty("listener.security.protocol.map").replace(listener + ":PLAINTEXT", listener + ":SASL_PLAINTEXT"));
        accept(settings, listener, user);
        forward(forwarder, Integer.parseInt(address.substring(address.lastIndexOf(':') + 1)), user);
    }

    private static void accept(Properties settings, String listener, String user) {
        String prefix = "listener.name." + listener.toLowerCase() + ".";
        settings.setProperty(prefix + "sasl.enabled.mechanisms", "PLAIN");
        settings.setProperty(prefix + "plain.sasl.jaas.config", LOGIN.formatted(user) + " user_%1$s=\"%1$s\";".formatted(user));
    }

    private static void append(Properties settings, String name, String separator, String value) {
        String old = settings.getProperty(name, "");
        settings.setProperty(name, old.isEmpty() ? value : old + separator + value);
    }

    static Admin admin(int port, boolean isController) {
        return Admin.create(Map.of(
                isController ? "bootstrap.controllers" : "bootstrap.servers", "localhost:" + port,
                "security.protocol", "SASL_PLAINTEXT",
                "sasl.mechanism", "PLAIN",
                "sasl.jaas.config", LOGIN.formatted(ADMIN) + ";"));
    }

    static Socket connect(int port, String user) throws IOException {
        Socket socket = IntegrationTestUtils.connect(port);
        IntegrationTestUtils.sendAndReceive(
                new SaslHandshakeRequest(new SaslHandshakeRequestData().setMechanism("PLAIN"), (short) 1), socket);
        byte[] login = ("\0" + user + "\0" + user).getBytes(StandardCharsets.UTF_8);
        SaslAuthenticateResponse response = IntegrationTestUtils.sendAndReceive(
                new SaslAuthenticateRequest(new SaslAuthenticateRequestData().setAuthBytes(login), (short) 1), socket);
        if (response.error() != Errors.NONE) {
            throw new IOException(response.errorMessage());
        }
        return socket;
    }

    /** Forwards connections without a login to a node, as a user. */
    private static void forward(ServerSocket from, int port, String user) {
        start(() -> {
            while (true) {
                Socket client = from.accept();
                Socket node = connect(port, user);
                client.setTcpNoDelay(true);
                node.setTcpNoDelay(true);
                start(() -> copy(client, node));
                start(() -> copy(node, client));
            }
        });
    }

    private static void copy(Socket from, Socket to) throws IOException {
        try (from; to; InputStream input = from.getInputStream()) {
            input.transferTo(to.getOutputStream());
        }
    }

    private interface Work {
        void run() throws IOException;
    }

    private static void start(Work work) {
        Thread thread = new Thread(() -> {
            try {
                work.run();
            } catch (IOException closed) {
                // The client or the node has gone.
            }
        });
        thread.setDaemon(true);
        thread.start();
    }
}
