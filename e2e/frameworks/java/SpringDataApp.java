import java.util.List;
import org.springframework.data.annotation.Id;
import org.springframework.data.redis.cache.RedisCacheManager;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.core.RedisHash;
import org.springframework.data.redis.core.RedisKeyValueAdapter;
import org.springframework.data.redis.core.RedisKeyValueTemplate;
import org.springframework.data.redis.core.RedisOperations;
import org.springframework.data.redis.core.SessionCallback;
import org.springframework.data.redis.core.StringRedisTemplate;
import org.springframework.data.redis.core.index.Indexed;
import org.springframework.data.redis.core.mapping.RedisMappingContext;
import org.springframework.data.redis.core.script.RedisScript;
import org.springframework.data.redis.repository.support.RedisRepositoryFactory;
import org.springframework.data.repository.CrudRepository;

/** Tests Spring Data Redis on Lettuce: caches, indexed repositories, transactions and scripts. */
public final class SpringDataApp {
  private static final LettuceConnectionFactory CONNECTIONS = new LettuceConnectionFactory("127.0.0.1", Harness.PORT);
  private static final StringRedisTemplate REDIS = new StringRedisTemplate(CONNECTIONS);

  @RedisHash("spring-data:people")
  public record Person(@Id String id, @Indexed String city, @Indexed String role) {}

  public interface People extends CrudRepository<Person, String> {
    List<Person> findByCityAndRole(String city, String role);
  }

  public static void main(String[] arguments) throws Exception {
    CONNECTIONS.start();
    Harness.check("steady work", SpringDataApp::steadyWork);
    Harness.check("repositories", SpringDataApp::repositories);
    Harness.check("transactions", SpringDataApp::transactions);
    Harness.check("scripts", SpringDataApp::scripts);
    System.exit(0);
  }

  private static void steadyWork() throws Exception {
    var cache = RedisCacheManager.create(CONNECTIONS).getCache("spring-data:squares");
    int count = Harness.keepWorking(n -> cache.put(n, n * n));
    for (int n = 0; n < count; n++) Harness.expect(cache.get(n, Integer.class), n * n);
    cache.clear();
    for (int n = 0; n < count; n++) Harness.expect(cache.get(n), null);
  }

  private static void repositories() {
    var mapping = new RedisMappingContext();
    var template = new RedisKeyValueTemplate(new RedisKeyValueAdapter(REDIS, mapping), mapping);
    var people = new RedisRepositoryFactory(template).getRepository(People.class);
    var ada = new Person("ada", "London", "author");
    people.saveAll(List.of(ada, new Person("bob", "London", "reader"), new Person("eve", "Paris", "author")));
    Harness.expect(people.findByCityAndRole("London", "author"), List.of(ada));
    people.delete(ada);
    Harness.expect(people.findByCityAndRole("London", "author"), List.of());
    Harness.expect(people.count(), 2L);
  }

  private static void transactions() {
    var transfer = new SessionCallback<List<Object>>() {
      @Override
      public <K, V> List<Object> execute(RedisOperations<K, V> session) {
        REDIS.watch(List.of("spring-data:from", "spring-data:to"));
        REDIS.multi();
        REDIS.opsForValue().decrement("spring-data:from", 5);
        REDIS.opsForValue().increment("spring-data:to", 5);
        return REDIS.exec();
      }
    };
    Harness.expect(REDIS.execute(transfer), List.of(-5L, 5L));
  }

  private static void scripts() {
    var difference = RedisScript.of("return redis.call('GET', KEYS[1]) - redis.call('GET', KEYS[2])", Long.class);
    Harness.expect(REDIS.execute(difference, List.of("spring-data:to", "spring-data:from")), 10L);
  }
}
