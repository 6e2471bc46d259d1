// Runs java.util.regex and RE2/J. regex.rs describes the protocol.

import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.List;
import java.util.function.Function;
import java.util.regex.Pattern;
import java.util.regex.PatternSyntaxException;

public class Regex {
    public static void main(String[] args) throws Exception {
        var out = new StringBuilder();
        for (String line : new String(System.in.readAllBytes(), StandardCharsets.US_ASCII).split("\n")) {
            List<String> request = Arrays.stream(line.split("\t", -1)).map(Regex::decode).toList();
            out.append(String.join("\t", respond(args[0], request).stream().map(Regex::encode).toList())).append('\n');
        }
        System.out.print(out);
    }

    static List<String> respond(String mode, List<String> request) {
        try {
            var response = new ArrayList<>(List.of("ok"));
            request.stream().skip(1).map(compile(mode, request.getFirst())).map(String::valueOf).forEach(response::add);
            return response;
        } catch (PatternSyntaxException error) {
            return List.of("error", error.getDescription());
        } catch (com.google.re2j.PatternSyntaxException error) {
            return List.of("error", error.getDescription());
        } catch (IndexOutOfBoundsException error) {
            // A replacement fails if a comment has swallowed one of its groups.
            return List.of("error", error.toString());
        }
    }

    static Function<String, Object> compile(String mode, String source) {
        if (mode.equals("re2j")) {
            return com.google.re2j.Pattern.compile(source)::matches;
        }
        var pattern = Pattern.compile(source);
        if (mode.equals("matches")) {
            return text -> pattern.matcher(text).matches();
        }
        // A principal mapping rule does this.
        return text -> pattern.matcher(text).matches() ? pattern.matcher(text).replaceAll("<$0|$1|$2>") : "";
    }

    static String decode(String field) {
        return new String(Base64.getDecoder().decode(field), StandardCharsets.UTF_8);
    }

    static String encode(String text) {
        return Base64.getEncoder().encodeToString(text.getBytes(StandardCharsets.UTF_8));
    }
}
