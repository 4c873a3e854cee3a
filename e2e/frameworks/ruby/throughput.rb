# Prints how many Sidekiq jobs are added and completed per second, as JSON.
#
#     throughput.rb SECONDS
#
# One process with ten threads runs the jobs, and ten threads add another job for each one that ends.

require "json"
require_relative "jobs"

THREADS = 10
NAME = "throughput-#{Process.pid}"

def run_job(redis)
  RecordJob.perform_async(NAME, "job")
  redis.blpop("sidekiq:#{NAME}", timeout: 90) or raise "no job has ended"
end

def connect
  Redis.new(port: ENV.fetch("REDIS_PORT").to_i)
end

worker = spawn("sidekiq", "-r", File.join(__dir__, "jobs.rb"), "-c", THREADS.to_s, out: :err)
at_exit { Process.kill("KILL", worker) }
run_job(connect)

start = Time.now
threads = Array.new(THREADS) do
  Thread.new(connect) do |redis|
    (1..).find { run_job(redis) && Time.now > start + ARGV.fetch(0).to_f }
  end
end
completed = threads.sum(&:value)
puts JSON.generate(perSecond: completed / (Time.now - start), completed: completed)
