// Does each message of Milena have the fields of Kafka's definition? `milena wire list --schema` prints Milena's own
// description. We compare the two version by version, because there is more than one way to write a range of versions.

import com.fasterxml.jackson.databind.JsonNode;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;

final class Structure {
    /** Intended differences: where, and why. */
    private final Map<String, String> known;
    private final Set<String> seen = new HashSet<>();
    private final List<String> differences = new ArrayList<>();
    private int compared;

    Structure(Map<String, String> known) {
        this.known = known;
    }

    static String judge(Map<String, Definitions.Definition> kafka, JsonNode milena, Map<String, String> known) {
        return new Structure(known).compare(kafka, milena);
    }

    private String compare(Map<String, Definitions.Definition> kafka, JsonNode milena) {
        Map<String, JsonNode> ours = new TreeMap<>();
        milena.forEach(message -> ours.put(message.get("name").asText(), message));
        for (String name : kafka.keySet()) {
            if (!ours.containsKey(name)) {
                differ(name, "Milena does not have it");
            }
        }
        ours.forEach((name, message) -> {
            Definitions.Definition definition = kafka.get(name);
            if (definition == null) {
                differ(name, "Kafka does not have it");
            } else {
                message(definition, message);
            }
        });
        for (String place : known.keySet()) {
            if (!seen.contains(place)) {
                differences.add(place + ": listed as a difference, and is none");
            }
        }
        String count = kafka.size() + " messages, " + compared + " fields at all versions, " + known.size() + " listed differences";
        return differences.isEmpty() ? "ok\t" + count : "fail\t" + differences.size() + " differences: "
            + String.join(" / ", differences.subList(0, Math.min(12, differences.size())));
    }

    private void message(Definitions.Definition kafka, JsonNode milena) {
        String place = kafka.name;
        Definitions.Versions versions = Definitions.Versions.parse(milena.get("versions").asText());
        Definitions.Versions stable = Definitions.Versions.parse(milena.path("stable").asText("none").replace("null", "none"));
        Definitions.Versions flexible = Definitions.Versions.parse(milena.get("flexible").asText());
        same(place, "kind", kafka.kind, milena.get("kind").asText());
        same(place, "key", kafka.key, milena.get("key").asInt());
        same(place, "versions", kafka.versions, versions);
        same(place, "last stable version", kafka.stable, stable.max() < 0 ? kafka.versions.min() - 1 : stable.max());
        List<String> listeners = new ArrayList<>();
        milena.path("listeners").forEach(listener -> listeners.add(listener.asText()));
        same(place, "listeners", new HashSet<>(kafka.listeners), new HashSet<>(listeners));
        for (int version = kafka.versions.min(); version <= kafka.versions.max(); version++) {
            same(place, "flexible at version " + version, kafka.flexible.has(version), flexible.has(version));
            fields(place, kafka.fields, milena.get("fields"), version, kafka.flexible.has(version));
        }
    }

    private void fields(String place, List<Definitions.Field> kafka, JsonNode milena, int version, boolean flexible) {
        Map<String, JsonNode> ours = new LinkedHashMap<>();
        for (JsonNode field : milena) {
            if (Definitions.Versions.parse(field.get("versions").asText()).has(version)) {
                ours.put(field.get("name").asText(), field);
            }
        }
        List<String> order = new ArrayList<>();
        for (Definitions.Field field : kafka) {
            String at = place + "." + field.name();
            // A version without the field still has its default and its rule, so we compare those in every version.
            JsonNode mine = ours.get(field.name());
            if (!field.versions().has(version)) {
                continue;
            }
            order.add(field.name());
            if (mine == null) {
                differ(at, "Milena does not have it at version " + version);
                continue;
            }
            compared++;
            same(at, "type", field.shortType(), mine.get("type").asText());
            Definitions.Versions nullable = Definitions.Versions.parse(mine.path("nullable").asText("none").replace("null", "none"));
            same(at, "nullable at version " + version, field.nullable().has(version), nullable.has(version));
            same(at, "tag at version " + version, field.tagged().has(version) ? field.tag() : -1, mine.path("tag").asInt(-1));
            // Kafka's "ignorable" has no effect on a field that every version has.
            same(at, "ignorable", field.ignorable(), mine.get("ignorable").asBoolean());
            same(at, "compact where the message is flexible", field.flexible(), mine.get("flexible").asBoolean());
            if (field.fields() == null || field.isArray() || "null".equals(field.standard())) {
                String text = Values.standard(field, -1).toString();
                same(at, "default", text(text), text(mine.get("default").toString()));
            } else {
                same(at, "default is a struct", true, mine.get("default").isObject());
            }
            if (field.fields() != null) {
                fields(at, field.fields(), mine.get("fields"), version, flexible);
            }
        }
        // Tagged fields are written in the order of their tags, wherever they are defined.
        List<String> untagged = new ArrayList<>();
        kafka.stream().filter(field -> field.versions().has(version) && !field.tagged().has(version))
            .forEach(field -> untagged.add(field.name()));
        List<String> mine = new ArrayList<>();
        ours.values().stream().filter(field -> field.path("tag").asInt(-1) < 0).forEach(field -> mine.add(field.get("name").asText()));
        for (String name : ours.keySet()) {
            if (!order.contains(name)) {
                differ(place + "." + name, "Kafka does not have it at version " + version);
                mine.remove(name);
            }
        }
        same(place, "order of fields at version " + version, untagged, mine);
    }

    /** Writes equal numbers in the same way. */
    private static String text(String json) {
        return json.matches("-?\\d+\\.0") ? json.substring(0, json.length() - 2) : json;
    }

    private void same(String place, String what, Object kafka, Object milena) {
        if (!kafka.equals(milena)) {
            differ(place, what + ": Kafka " + kafka + ", Milena " + milena);
        }
    }

    private void differ(String place, String what) {
        if (known.containsKey(place)) {
            seen.add(place);
        } else if (seen.add(place + ": " + what)) {
            differences.add(place + ": " + what);
        }
    }
}
