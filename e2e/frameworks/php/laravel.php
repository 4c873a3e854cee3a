<?php
// Tests Laravel on phpredis: queues (with delays, retries, priorities and chains), the cache, tags,
// locks and rate limits.

require __DIR__ . '/harness.php';
require __DIR__ . '/bootstrap.php';

use Illuminate\Bus\Queueable;
use Illuminate\Contracts\Queue\ShouldQueue;
use Illuminate\Foundation\Bus\Dispatchable;
use Illuminate\Queue\{InteractsWithQueue, WorkerOptions};
use Illuminate\Support\Facades\{Bus, Cache, Queue, Redis};

/** A job that fails a given number of times, then records its value. */
class Record implements ShouldQueue
{
    use Dispatchable, InteractsWithQueue, Queueable;

    public static array $values = [];
    public int $tries = 3;

    public function __construct(public int|string $value, public int $failures = 0)
    {
    }

    public function handle(): void
    {
        throw_if($this->attempts() <= $this->failures, 'not yet');
        self::$values[] = $this->value;
    }

    public function failed(): void
    {
        self::$values[] = "$this->value failed";
    }
}

/** Does what `artisan queue:work --once` does. */
function work(): void
{
    app('queue.worker')->runNextJob('redis', 'high,default', new WorkerOptions(sleep: 0));
}

/** Runs jobs until none is left. Returns the values that jobs recorded since the last call. */
function drain(): array
{
    until('the queues are empty', function () {
        work();
        return Queue::size('high') + Queue::size('default') === 0;
    });
    return array_splice(Record::$values, 0);
}

check('steady work', function () {
    $jobs = keepWorking(function (int $n) {
        Bus::dispatch(new Record($n));
        Cache::put("page:$n", [$n]);
        work();
    });
    expect(array_diff($jobs, drain()), []);
    foreach ($jobs as $n) {
        expect(Cache::get("page:$n"), [$n]);
    }
});

check('delays', function () {
    $start = time();
    Record::dispatch('later')->delay(2);
    expect([drain(), time() >= $start + 2], [['later'], true]);
});

check('retries', function () {
    Record::dispatch('flaky', 2);
    expect(drain(), ['flaky']);
    Record::dispatch('broken', 3);
    expect(drain(), ['broken failed']);
});

check('priorities', function () {
    Record::dispatch('usual');
    Record::dispatch('urgent')->onQueue('high');
    expect(drain(), ['urgent', 'usual']);
});

check('flows', function () {
    Bus::chain([new Record('build', 1), new Record('ship')])->dispatch();
    expect(drain(), ['build', 'ship']);
});

check('cache', function () {
    Cache::putMany(['a' => 'x', 'b' => 'y'], 3600);
    expect([Cache::add('b', 'z', 3600), Cache::add('c', 'z', 3600)], [false, true]);
    expect(Cache::many(['a', 'b', 'c']), ['a' => 'x', 'b' => 'y', 'c' => 'z']);
});

check('tags', function () {
    Cache::tags('people')->put('ada', 'author', 3600);
    Cache::tags('cities')->put('paris', 'capital', 3600);
    Cache::tags('people')->flush();
    expect([Cache::tags('people')->get('ada'), Cache::tags('cities')->get('paris')], [null, 'capital']);
});

check('locks', function () {
    [$mine, $yours] = [Cache::lock('report', 3600), Cache::lock('report', 3600)];
    expect([$mine->get(), $yours->get(), $yours->release()], [true, false, false]);
    expect([$mine->release(), $yours->get()], [true, true]);
});

check('rate limits', function () {
    $call = fn () => Redis::throttle('api')->allow(2)->every(3600)->block(0)->then(fn () => true, fn () => false);
    expect([$call(), $call(), $call()], [true, true, false]);
});

check('clearing the cache spares the queues', function () {
    Record::dispatch('kept');
    Cache::flush();
    expect([Cache::get('a'), drain()], [null, ['kept']]);
});
