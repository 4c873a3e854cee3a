import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executors;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.core.RedisTemplate;
import org.springframework.data.redis.listener.ChannelTopic;
import org.springframework.data.redis.listener.PatternTopic;
import org.springframework.data.redis.listener.RedisMessageListenerContainer;
import org.springframework.data.redis.serializer.RedisSerializer;
import org.springframework.session.FindByIndexNameSessionRepository;
import org.springframework.session.Session;
import org.springframework.session.SessionRepository;
import org.springframework.session.data.redis.RedisIndexedSessionRepository;
import org.springframework.session.data.redis.RedisSessionRepository;
import org.springframework.session.data.redis.config.ConfigureNotifyKeyspaceEventsAction;
import org.springframework.session.events.AbstractSessionEvent;

/** Tests both of Spring Session's repositories: session id changes, the user index and events. */
public final class SpringSessionApp {
  private static final String USER = FindByIndexNameSessionRepository.PRINCIPAL_NAME_INDEX_NAME;
  private static final LettuceConnectionFactory CONNECTIONS = new LettuceConnectionFactory("127.0.0.1", Harness.PORT);
  private static final Set<String> EVENTS = ConcurrentHashMap.newKeySet();

  public static void main(String[] arguments) throws Exception {
    CONNECTIONS.start();
    var template = new RedisTemplate<String, Object>();
    template.setConnectionFactory(CONNECTIONS);
    template.setKeySerializer(RedisSerializer.string());
    template.setHashKeySerializer(RedisSerializer.string());
    template.afterPropertiesSet();
    var plain = new RedisSessionRepository(template);
    var indexed = new RedisIndexedSessionRepository(template);
    subscribe(indexed);
    Harness.check("steady work", () -> steadyWork(plain));
    Harness.check("new id", () -> newId(plain));
    Harness.check("new id with an index", () -> newId(indexed));
    Harness.check("logout", () -> logout(indexed));
    Harness.check("expiry", () -> expiry(indexed));
    System.exit(0);
  }

  /** Does what @EnableRedisIndexedHttpSession does in a web application. */
  private static void subscribe(RedisIndexedSessionRepository sessions) {
    new ConfigureNotifyKeyspaceEventsAction().configure(CONNECTIONS.getConnection());
    sessions.setApplicationEventPublisher(
        event -> EVENTS.add(event.getClass().getSimpleName() + ((AbstractSessionEvent) event).getSessionId()));
    var container = new RedisMessageListenerContainer();
    container.setConnectionFactory(CONNECTIONS);
    container.setTaskExecutor(Executors.newSingleThreadExecutor());
    container.setMaxSubscriptionRegistrationWaitingTime(Harness.TIMEOUT.toMillis());
    container.addMessageListener(sessions, List.of(
        new ChannelTopic(sessions.getSessionDeletedChannel()),
        new ChannelTopic(sessions.getSessionExpiredChannel()),
        new PatternTopic(sessions.getSessionCreatedChannelPrefix() + "*")));
    container.afterPropertiesSet();
    container.start();
  }

  private static <S extends Session> String login(SessionRepository<S> sessions, String user) {
    S session = sessions.createSession();
    session.setAttribute(USER, user);
    sessions.save(session);
    return session.getId();
  }

  private static void awaitEvent(String event, String id) throws Exception {
    Harness.until(event + " has arrived", () -> EVENTS.contains(event + id));
  }

  private static void steadyWork(SessionRepository<?> sessions) throws Exception {
    var users = new HashMap<String, String>();
    Harness.keepWorking(n -> users.put(login(sessions, "user " + n), "user " + n));
    users.forEach((id, user) -> Harness.expect(sessions.findById(id).getAttribute(USER), user));
  }

  private static <S extends Session> void newId(SessionRepository<S> sessions) {
    String oldId = login(sessions, "ada");
    S session = sessions.findById(oldId);
    String newId = session.changeSessionId();
    sessions.save(session);
    Harness.expect(sessions.findById(oldId), null);
    Harness.expect(sessions.findById(newId).getAttribute(USER), "ada");
  }

  private static void logout(FindByIndexNameSessionRepository<?> sessions) throws Exception {
    String id = login(sessions, "bob");
    awaitEvent("SessionCreatedEvent", id);
    Harness.expect(sessions.findByPrincipalName("bob").keySet(), Set.of(id));
    sessions.deleteById(id);
    awaitEvent("SessionDeletedEvent", id);
    Harness.expect(sessions.findByPrincipalName("bob").keySet(), Set.of());
  }

  private static <S extends Session> void expiry(SessionRepository<S> sessions) throws Exception {
    S session = sessions.createSession();
    session.setMaxInactiveInterval(Duration.ofSeconds(1));
    sessions.save(session);
    awaitEvent("SessionExpiredEvent", session.getId());
    Harness.expect(sessions.findById(session.getId()), null);
  }
}
