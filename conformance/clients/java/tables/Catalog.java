import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import org.apache.iceberg.catalog.Namespace;
import org.apache.iceberg.catalog.TableIdentifier;
import org.apache.iceberg.exceptions.AlreadyExistsException;
import org.apache.iceberg.exceptions.CommitFailedException;
import org.apache.iceberg.exceptions.NoSuchTableException;
import org.apache.iceberg.inmemory.InMemoryCatalog;
import org.apache.iceberg.rest.CatalogHandlers;
import org.apache.iceberg.rest.RESTCatalogProperties.SnapshotMode;
import org.apache.iceberg.rest.RESTSerializers;
import org.apache.iceberg.rest.requests.CreateNamespaceRequest;
import org.apache.iceberg.rest.requests.CreateTableRequest;
import org.apache.iceberg.rest.requests.UpdateTableRequest;
import org.apache.iceberg.shaded.com.fasterxml.jackson.annotation.JsonAutoDetect;
import org.apache.iceberg.shaded.com.fasterxml.jackson.annotation.PropertyAccessor;
import org.apache.iceberg.shaded.com.fasterxml.jackson.databind.ObjectMapper;
import org.apache.iceberg.shaded.com.fasterxml.jackson.databind.PropertyNamingStrategies;

/**
 * `Catalog PORT FILE` serves the handlers of Iceberg's Java library. A commit needs a token, which expires after five
 * commits, and every third commit loses its response. While FILE exists, the catalog is down.
 */
public class Catalog {
    static final ObjectMapper JSON = new ObjectMapper();
    static final InMemoryCatalog TABLES = new InMemoryCatalog();
    static int commits;

    public static void main(String[] arguments) throws IOException {
        JSON.setVisibility(PropertyAccessor.FIELD, JsonAutoDetect.Visibility.ANY);
        JSON.setPropertyNamingStrategy(PropertyNamingStrategies.KEBAB_CASE);
        RESTSerializers.registerAll(JSON);
        TABLES.initialize("lake", Map.of());
        var server = HttpServer.create(new InetSocketAddress("127.0.0.1", Integer.parseInt(arguments[0])), 0);
        server.createContext("/", exchange -> {
            try (exchange) {
                int status = 200;
                Object response;
                try {
                    response = Files.exists(Path.of(arguments[1])) ? Integer.valueOf(503) : respond(exchange);
                } catch (NoSuchTableException absent) {
                    response = 404;
                } catch (AlreadyExistsException | CommitFailedException conflict) {
                    response = 409;
                } catch (RuntimeException refusal) {
                    refusal.printStackTrace();
                    response = 400;
                }
                if (response instanceof Integer code) {
                    status = code;
                    response = Map.of("error", Map.of("message", "failed", "type", "Exception", "code", code));
                }
                if (response != null) {
                    var body = JSON.writeValueAsBytes(response);
                    exchange.sendResponseHeaders(status, body.length);
                    exchange.getResponseBody().write(body);
                }
            }
        });
        server.start();
    }

    /** A body, a status, or null for no response. */
    static Object respond(HttpExchange exchange) throws IOException {
        var path = exchange.getRequestURI().getPath().split("/");
        var body = exchange.getRequestBody().readAllBytes();
        var token = "token-" + commits / 5;
        if (path[2].equals("config")) {
            return Map.of("defaults", Map.of(), "overrides", Map.of("prefix", "main"));
        } else if (path[2].equals("oauth")) {
            return new String(body).contains("client_id=kalda&client_secret=s%26t") ? Map.of("access_token", token) : 401;
        } else if (exchange.getRequestMethod().equals("GET") && path.length == 7) {
            return CatalogHandlers.loadTable(TABLES, TableIdentifier.of(path[4], path[6]), SnapshotMode.ALL);
        } else if (!("Bearer " + token).equals(exchange.getRequestHeaders().getFirst("Authorization"))) {
            return 401;
        } else if (path.length == 4) {
            return CatalogHandlers.createNamespace(TABLES, JSON.readValue(body, CreateNamespaceRequest.class));
        } else if (path.length == 6) {
            return CatalogHandlers.createTable(TABLES, Namespace.of(path[4]), JSON.readValue(body, CreateTableRequest.class));
        }
        var request = JSON.readValue(body, UpdateTableRequest.class);
        var response = CatalogHandlers.updateTable(TABLES, TableIdentifier.of(path[4], path[6]), request);
        return ++commits % 3 == 0 ? null : response;
    }
}
