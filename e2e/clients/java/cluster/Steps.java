package cluster;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.function.BiFunction;

/** Reads the steps of the cluster test and prints their results. ../../README.md describes them. */
final class Steps {
  private final BiFunction<List<String>, Boolean, Client> connect;
  private final Map<String, Client> clients = new HashMap<>();
  private final Map<String, Iterator<String>> scans = new HashMap<>();

  /** {@code connect} takes the seeds, and whether the client should read from replicas. */
  Steps(BiFunction<List<String>, Boolean, Client> connect) {
    this.connect = connect;
  }

  void serve() {
    var lines = new Scanner(System.in);
    while (lines.hasNextLine()) {
      var words = List.of(lines.nextLine().split(" "));
      try {
        var result = run(words.get(0), words.get(1), words.subList(2, words.size()));
        System.out.println("ok " + String.join(" ", result));
      } catch (RuntimeException error) {
        error.printStackTrace();
        System.out.println("error " + error.toString().replaceAll("\\s+", " "));
      }
    }
    System.exit(0);
  }

  private List<String> run(String name, String step, List<String> words) {
    var client = clients.get(name);
    var first = words.isEmpty() ? null : words.get(0);
    var rest = words.stream().skip(1).toList();
    var result = new ArrayList<String>();

    switch (step) {
      case "connect" -> {
        var seeds = List.of(first.split(","));
        clients.put(name, connect.apply(seeds, rest.contains("replicas")));
      }
      case "close" -> client.close();
      case "set" -> rest.forEach(key -> client.set(key, first));
      case "get" -> words.forEach(key -> result.add(client.get(key)));
      case "scan" -> scans.put(name, client.scan(first));
      case "next" -> {
        var keys = scans.get(name);
        while (result.size() < Integer.parseInt(first) && keys.hasNext()) {
          result.add(keys.next());
        }
      }
      case "count" -> result.add(Long.toString(client.count()));
      case "script" -> {
        var sha = client.loadScript(first);
        rest.forEach(key -> result.add(client.runScript(sha, key)));
      }
      case "watch" -> client.watch();
      case "subscribe" -> client.subscribe(words);
      case "publish" -> rest.forEach(channel -> client.publish(channel, first));
      case "received" -> {
        while (!client.received.isEmpty()) {
          result.add(client.received.remove());
        }
      }
      default -> throw new IllegalArgumentException("unknown step " + step);
    }
    return result;
  }
}
