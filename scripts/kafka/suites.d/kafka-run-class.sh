#!/usr/bin/env bash
# Stands in for the launcher of a Kafka distribution, with which librdkafka's tests start Java's client.
exec java -Xmx256m -XX:TieredStopAtLevel=1 -Dorg.slf4j.simpleLogger.defaultLogLevel=warn -cp "$KAFKA_PATH/libs/*:$CLASSPATH" "$@"
