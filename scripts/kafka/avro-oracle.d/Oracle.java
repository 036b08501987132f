// Answers the requests of compare.py with Avro's Java library, one JSON object per line.

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.nio.charset.StandardCharsets;
import java.time.Instant;
import java.time.LocalDate;
import java.util.ArrayList;
import java.util.Base64;
import java.util.Collections;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import org.apache.avro.AvroRuntimeException;
import org.apache.avro.Conversions;
import org.apache.avro.LogicalType;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;
import org.apache.avro.data.TimeConversions;
import org.apache.avro.generic.GenericData;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.io.Encoder;
import org.apache.avro.io.EncoderFactory;

public class Oracle {
    static final ObjectMapper JSON = new ObjectMapper();
    static Random random;

    /** A datum for Avro's writer, and the JSON that Highwater should show for it. */
    record Value(Object datum, Object shown) {
        static Value plain(Object datum) {
            return new Value(datum, datum);
        }
    }

    /** An empty union has no value, and neither has a record that always contains itself. */
    static class NoValue extends Exception {
        NoValue() {
            super(null, null, false, false);
        }
    }

    @SuppressWarnings("deprecation")
    public static void main(String[] arguments) throws IOException {
        // For copies of fields. The parser has its own setting.
        Schema.setValidateDefaults(false);
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        var output = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        for (String line; (line = input.readLine()) != null; ) {
            JsonNode request = JSON.readTree(line);
            random = new Random(request.get("seed").asLong());
            ObjectNode response = JSON.createObjectNode();
            Schema reader = parse(request.get("reader"), response.putObject("reader"));
            Schema writer = parse(request.get("writer"), response.putObject("writer"));
            if (reader != null && writer != null) {
                response.put("verdict", verdict(reader, writer));
                response.put("verdictReversed", verdict(reverseUnions(reader, new HashMap<>()), writer));
                writeValue(writer, response);
            }
            output.println(JSON.writeValueAsString(response));
        }
    }

    /** Parses references and then the schema, which is printed with their types by name. */
    @SuppressWarnings("deprecation")
    static Schema parse(JsonNode texts, ObjectNode result) {
        try {
            var parser = new Schema.Parser().setValidateDefaults(true);
            for (int index = 0; index < texts.size() - 1; index++) {
                parser.parse(texts.get(index).asText());
            }
            var imported = new ArrayList<>(parser.getTypes().values());
            Schema schema = parser.parse(texts.get(texts.size() - 1).asText());
            result.put("text", schema.toString(imported, false));
            return schema;
        } catch (RuntimeException | StackOverflowError error) {
            result.put("error", error.toString());
            return null;
        }
    }

    static String verdict(Schema reader, Schema writer) {
        try {
            return SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getType().name();
        } catch (AvroRuntimeException error) {
            // Java throws if a field's name and aliases match several of the writer's fields.
            if (error.getMessage().contains("matches multiple fields")) {
                return "NONE";
            }
            throw error;
        }
    }

    /** Copies a schema with each union's branches reversed, which does not change what it can read. */
    static Schema reverseUnions(Schema schema, Map<String, Schema> records) {
        switch (schema.getType()) {
            case ARRAY:
                return Schema.createArray(reverseUnions(schema.getElementType(), records));
            case MAP:
                return Schema.createMap(reverseUnions(schema.getValueType(), records));
            case UNION: {
                List<Schema> branches = new ArrayList<>(schema.getTypes());
                branches.replaceAll(branch -> reverseUnions(branch, records));
                Collections.reverse(branches);
                return Schema.createUnion(branches);
            }
            case RECORD: {
                Schema copy = records.get(schema.getFullName());
                if (copy == null) {
                    copy = Schema.createRecord(schema.getFullName(), null, null, false);
                    schema.getAliases().forEach(copy::addAlias);
                    records.put(schema.getFullName(), copy);
                    copy.setFields(schema.getFields().stream()
                            .map(field -> new Schema.Field(field, reverseUnions(field.schema(), records)))
                            .toList());
                }
                return copy;
            }
            default:
                return schema;
        }
    }

    static void writeValue(Schema schema, ObjectNode response) throws IOException {
        Value value;
        try {
            value = value(schema, 8);
        } catch (NoValue none) {
            return;
        }
        var bytes = new ByteArrayOutputStream();
        if (value.datum instanceof ByteBuffer raw && schema.getType() == Schema.Type.BYTES) {
            // Serializers for a registry omit this length.
            bytes.write(raw.array(), 0, raw.limit());
        } else {
            // The blocking encoder splits arrays and maps, and writes the size of each block.
            var factory = new EncoderFactory().configureBlockSize(64);
            Encoder encoder = random.nextBoolean()
                    ? factory.binaryEncoder(bytes, null)
                    : factory.blockingBinaryEncoder(bytes, null);
            new GenericDatumWriter<>(schema).write(value.datum, encoder);
            encoder.flush();
        }
        response.put("payload", bytes.toByteArray());
        response.putPOJO("value", value.shown);
    }

    static Value value(Schema schema, int depth) throws NoValue {
        if (depth < 0) {
            throw new NoValue();
        }
        int count = depth > 3 ? random.nextInt(4) : 0;
        switch (schema.getType()) {
            case RECORD: {
                var record = new GenericData.Record(schema);
                Map<String, Object> shown = new LinkedHashMap<>();
                for (Schema.Field field : schema.getFields()) {
                    Value value = value(field.schema(), depth - 1);
                    record.put(field.pos(), value.datum);
                    shown.put(field.name(), value.shown);
                }
                return new Value(record, shown);
            }
            case ARRAY: {
                List<Object> items = new ArrayList<>(), shown = new ArrayList<>();
                while (items.size() < count) {
                    Value value = value(schema.getElementType(), depth - 1);
                    items.add(value.datum);
                    shown.add(value.shown);
                }
                return new Value(items, shown);
            }
            case MAP: {
                Map<String, Object> values = new LinkedHashMap<>(), shown = new LinkedHashMap<>();
                while (values.size() < count) {
                    String key = text();
                    Value value = value(schema.getValueType(), depth - 1);
                    values.put(key, value.datum);
                    shown.put(key, value.shown);
                }
                return new Value(values, shown);
            }
            case UNION:
                return value(pick(schema.getTypes()), depth);
            case ENUM: {
                String symbol = pick(schema.getEnumSymbols());
                return new Value(new GenericData.EnumSymbol(schema, symbol), symbol);
            }
            case FIXED:
                return fixed(schema);
            case BYTES:
                return bytes(schema);
            case STRING:
                return Value.plain(text());
            case INT: {
                int number = random.nextInt() >> random.nextInt(32);
                return new Value(number, integer(number, schema));
            }
            case LONG: {
                long number = random.nextLong() >> random.nextInt(64);
                return new Value(number, integer(number, schema));
            }
            case FLOAT: {
                float number = random.nextBoolean() ? Float.intBitsToFloat(random.nextInt()) : (float) special();
                return new Value(number, Float.isFinite(number) ? Map.of("$float", (double) number) : "" + number);
            }
            case DOUBLE:
                return Value.plain(random.nextBoolean() ? Double.longBitsToDouble(random.nextLong()) : special());
            case BOOLEAN:
                return Value.plain(random.nextBoolean());
            default:
                return Value.plain(null);
        }
    }

    static Object integer(long number, Schema schema) {
        LogicalType type = schema.getLogicalType();
        String name = type == null ? "" : type.getName();
        if (name.equals("date")) {
            return LocalDate.ofEpochDay(number).toString();
        }
        Instant instant = switch (name.substring(name.lastIndexOf('-') + 1)) {
            case "millis" -> new TimeConversions.TimestampMillisConversion().fromLong(number, schema, type);
            case "micros" -> new TimeConversions.TimestampMicrosConversion().fromLong(number, schema, type);
            case "nanos" -> Instant.EPOCH.plusNanos(number);
            default -> null;
        };
        if (instant == null) {
            return number;
        }
        String text = instant.toString();
        if (name.startsWith("time-")) {
            return text.startsWith("1970-01-01T") ? text.substring(11, text.length() - 1) : number;
        }
        return name.startsWith("local-") ? text.substring(0, text.length() - 1) : text;
    }

    static Value bytes(Schema schema) {
        LogicalType type = schema.getLogicalType();
        byte[] bytes = new byte[random.nextInt(40) + (type == null ? 0 : 1)];
        random.nextBytes(bytes);
        if (type == null) {
            return new Value(ByteBuffer.wrap(bytes), Base64.getEncoder().encodeToString(bytes));
        }
        if (type.getName().equals("decimal")) {
            BigDecimal number = new Conversions.DecimalConversion().fromBytes(ByteBuffer.wrap(bytes), schema, type);
            return new Value(ByteBuffer.wrap(bytes), number.toPlainString());
        }
        var number = new BigDecimal(new BigInteger(bytes), random.nextInt(50));
        return new Value(new Conversions.BigDecimalConversion().toBytes(number, schema, type), number.toPlainString());
    }

    static Value fixed(Schema schema) {
        LogicalType type = schema.getLogicalType();
        byte[] bytes = new byte[schema.getFixedSize()];
        random.nextBytes(bytes);
        var fixed = new GenericData.Fixed(schema, bytes);
        return new Value(fixed, switch (type == null ? "" : type.getName()) {
            case "decimal" -> new Conversions.DecimalConversion().fromFixed(fixed, schema, type).toPlainString();
            case "uuid" -> new Conversions.UUIDConversion().fromFixed(fixed, schema, type).toString();
            case "duration" -> {
                var parts = ByteBuffer.wrap(bytes).order(ByteOrder.LITTLE_ENDIAN);
                yield "P" + Integer.toUnsignedString(parts.getInt()) + "M" + Integer.toUnsignedString(parts.getInt())
                        + "DT" + BigDecimal.valueOf(Integer.toUnsignedLong(parts.getInt()), 3) + "S";
            }
            default -> Base64.getEncoder().encodeToString(bytes);
        });
    }

    static double special() throws NoValue {
        return pick(List.of(0.0, -1.5, 0.1, 1e21, Double.NaN, Double.POSITIVE_INFINITY, Double.NEGATIVE_INFINITY));
    }

    static String text() throws NoValue {
        var text = new StringBuilder();
        while (random.nextInt(4) > 0) {
            text.append(pick(List.of("a", "Zebra ", "\"", "\\", "\n", "\0", "\u00e9", "\ud83d\ude00")));
        }
        return text.toString();
    }

    static <T> T pick(List<T> options) throws NoValue {
        if (options.isEmpty()) {
            throw new NoValue();
        }
        return options.get(random.nextInt(options.size()));
    }
}
