"""Tests django-redis: the cache, counters, locks and sessions, in a separate database."""

from concurrent.futures import ThreadPoolExecutor

from django.conf import settings
from django.contrib.sessions.backends.cache import SessionStore
from django.core.cache import cache
from harness import TIMEOUT_SECONDS, URL, expect, keep_working, records, run, until

# The Laravel test runs concurrently and flushes database 1.
CACHE = {
    "BACKEND": "django_redis.cache.RedisCache",
    "LOCATION": f"{URL}/2",
    "TIMEOUT": 3600,
    "OPTIONS": {"SOCKET_TIMEOUT": TIMEOUT_SECONDS},
}


def steady_work() -> None:
    for n in keep_working(lambda n: cache.set_many({f"page:{n}": [n], f"title:{n}": n})):
        expect(cache.get_many([f"page:{n}", f"title:{n}"]), {f"page:{n}": [n], f"title:{n}": n})


def counters() -> None:
    expect([cache.add("visits", 0), cache.add("visits", 7)], [True, False])
    with ThreadPoolExecutor(4) as pool:
        expect(sorted(pool.map(cache.incr, ["visits"] * 40)), list(range(1, 41)))


def expiry() -> None:
    cache.set("short", "lived")
    assert cache.touch("short", 1)
    until("the entry has expired", lambda: "short" not in cache)


def patterns() -> None:
    cache.set_many({"user:1": 1, "user:2": 2, "users": 2})
    expect(cache.delete_pattern("user:*", itersize=1000), 2)
    expect(cache.keys("user*"), ["users"])


def locks() -> None:
    with cache.lock("report", timeout=3600):
        expect(cache.lock("report").acquire(blocking=False), False)
    expect(cache.lock("report").acquire(blocking=False), True)


def sessions() -> None:
    session = SessionStore()
    session["user"] = "ada"
    session.save()
    old_key = session.session_key
    session.cycle_key()
    expect([SessionStore(key).get("user") for key in (old_key, session.session_key)], [None, "ada"])


def clear_spares_other_databases() -> None:
    records.set("django:kept", "yes")
    cache.clear()
    expect((cache.keys("*"), records.get("django:kept")), ([], "yes"))


if __name__ == "__main__":
    settings.configure(SECRET_KEY="test", CACHES={"default": CACHE})
    run(steady_work, counters, expiry, patterns, locks, sessions, clear_spares_other_databases)
