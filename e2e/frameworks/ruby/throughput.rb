# Prints how many Sidekiq jobs are added and completed per second, as JSON.
#
#     sidekiq -r ./throughput.rb -q throughput SECONDS
#
# Each job adds the next one, so the backlog stays the same. The process exits after the measurement.

require "json"
require "sidekiq/api"
require_relative "jobs"

UNFINISHED = 1000
WARM_UP_SECONDS = 0.5
COMPLETED = Queue.new

Sidekiq.logger = Sidekiq::Logger.new($stderr, level: :warn)

class ChainedJob
  include Sidekiq::Job
  sidekiq_options queue: "throughput"

  def perform
    ChainedJob.perform_async
    COMPLETED << true
  end
end

def measure(seconds)
  sleep WARM_UP_SECONDS
  start = Time.now
  before = COMPLETED.size
  sleep seconds

  per_second = (COMPLETED.size - before) / (Time.now - start)
  puts JSON.generate(perSecond: per_second, completed: COMPLETED.size)
  $stdout.flush
  exit!(0)
end

Sidekiq.configure_server do |config|
  config.on(:startup) do
    Sidekiq::Queue.new("throughput").clear
    Sidekiq::Client.push_bulk("class" => ChainedJob, "args" => [[]] * UNFINISHED)
    Thread.new { measure(ARGV.fetch(0).to_f) }
  end
end
