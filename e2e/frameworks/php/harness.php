<?php
// The harness for PHP test programs. ../README.md describes how to run them.

const TIMEOUT_SECONDS = 90;
const PAUSE_MICROSECONDS = 100_000;
const STEPS_AFTER_STOP = 5;

function check(string $name, callable $body): void
{
    $body();
    echo "ok $name\n";
}

function expect(mixed $found, mixed $expected): void
{
    if ($found !== $expected) {
        throw new AssertionError('expected ' . json_encode($expected) . ', found ' . json_encode($found));
    }
}

/** Waits until the condition holds. */
function until(string $what, callable $condition): void
{
    for ($deadline = time() + TIMEOUT_SECONDS; !$condition(); usleep(PAUSE_MICROSECONDS)) {
        if (time() > $deadline) {
            throw new AssertionError("timed out waiting until $what");
        }
    }
}

/** Calls the step with 0, 1, 2... until told to stop, and returns the numbers. */
function keepWorking(callable $step): array
{
    $done = 0;
    for ($left = STEPS_AFTER_STOP; $left > 0; usleep(PAUSE_MICROSECONDS)) {
        $step($done);
        if (++$done === 1) {
            echo "working\n";
        }
        $left -= (int) file_exists(getenv('STOP_FILE'));
    }
    return range(0, $done - 1);
}
