# The harness for Ruby test programs. ../README.md describes how to run them.

TIMEOUT_SECONDS = 90
PAUSE_SECONDS = 0.1
STEPS_AFTER_STOP = 5

$stdout.sync = true

def check(name)
  yield
  puts "ok #{name}"
end

def expect(found, expected)
  raise "expected #{expected.inspect}, found #{found.inspect}" unless found == expected
end

def wait_until(what)
  deadline = Time.now + TIMEOUT_SECONDS
  until yield
    raise "timed out waiting until #{what}" if Time.now > deadline
    sleep PAUSE_SECONDS
  end
end

# Calls the block with 0, 1, 2... until told to stop, and returns the numbers.
def keep_working
  left = STEPS_AFTER_STOP
  0.step do |n|
    sleep PAUSE_SECONDS
    yield n
    puts "working" if n.zero?
    left -= 1 if File.exist?(ENV.fetch("STOP_FILE"))
    return 0..n if left.zero?
  end
end
