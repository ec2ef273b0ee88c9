import org.apache.spark.sql.SparkSession;

/** `Spark TYPE PLACE SQL…` runs statements in the catalog `lake`, and prints the rows of the last one. */
public class Spark {
    public static void main(String[] arguments) {
        var spark = SparkSession.builder()
            .master("local[1]")
            .config("spark.ui.enabled", "false")
            .config("spark.driver.host", "127.0.0.1")
            .config("spark.sql.shuffle.partitions", "1")
            .config("spark.sql.extensions", "org.apache.iceberg.spark.extensions.IcebergSparkSessionExtensions")
            .config("spark.sql.catalog.lake", "org.apache.iceberg.spark.SparkCatalog")
            .config("spark.sql.catalog.lake.type", arguments[0])
            .config("spark.sql.catalog.lake." + (arguments[0].equals("rest") ? "uri" : "warehouse"), arguments[1])
            .getOrCreate();
        for (int at = 2; at < arguments.length - 1; at++) {
            spark.sql(arguments[at]).collectAsList();
        }
        spark.sql(arguments[arguments.length - 1]).collectAsList().forEach(row -> System.out.println(row.mkString(" ")));
        spark.stop();
    }
}
