"""`column.py LOCATION S3_ENDPOINT COLUMN` prints the key and one column of each row."""
import sys

import readers  # type: ignore[import-not-found]

location, s3, column = sys.argv[1:]
for row in readers.arrow("pyiceberg", "", location, s3).to_pylist():
    print(row["_kafka_key"].decode(), row[column])
