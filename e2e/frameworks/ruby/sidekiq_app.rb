# Tests Sidekiq: jobs with delays, retries and priorities, and the API behind its web UI.

require_relative "harness"
require_relative "jobs"
require "sidekiq/api"

def records(name)
  Sidekiq.redis { |redis| redis.lrange("sidekiq:#{name}", 0, -1) }
end

def expect_records(name, expected)
  wait_until("the jobs for #{name} have run") { records(name).size >= expected.size }
  expect records(name), expected
end

%w[low high default].each { |queue| RecordJob.set(queue: queue).perform_async("order", queue) }
worker = spawn("sidekiq", "-r", File.join(__dir__, "jobs.rb"), *%w[-c 1 -q high -q default -q low])
at_exit { Process.kill("KILL", worker) }

check "priorities" do
  expect_records "order", %w[high default low]
end

check "steady work" do
  jobs = keep_working { |n| RecordJob.perform_async("steady", n) }.to_a
  wait_until("all jobs have run") { (jobs - records("steady").map(&:to_i)).empty? }
end

check "delays" do
  # A scheduled job is stored as a single sorted set member, regardless of its size.
  large = "x" * 200_000
  tomorrow = RecordJob.perform_in(86_400, "delayed", "tomorrow")
  RecordJob.perform_in(1, "delayed", large)
  expect_records "delayed", [large]
  expect Sidekiq::ScheduledSet.new.map(&:jid), [tomorrow]
end

check "retries" do
  id = FailingJob.perform_async
  wait_until("the job awaits its retry") { Sidekiq::RetrySet.new.find_job(id) }
  Sidekiq::RetrySet.new.find_job(id).reschedule(Time.now)
  wait_until("the job is dead") { Sidekiq::DeadSet.new.find_job(id) }
  expect Sidekiq::DeadSet.new.find_job(id).item.values_at("error_message", "retry_count"), ["broken", 1]
end

check "statistics" do
  wait_until("the process has reported") { Sidekiq::ProcessSet.new.map { |process| process["pid"] } == [worker] }
  stats = Sidekiq::Stats.new
  expect [stats.scheduled_size, stats.dead_size, stats.queues.keys.sort], [1, 1, %w[default high low]]
end

check "workers on two nodes" do
  other = spawn({"REDIS_PORT" => ENV.fetch("REDIS_OTHER_PORT")}, "sidekiq", "-r", File.join(__dir__, "jobs.rb"), *%w[-c 1])
  at_exit { Process.kill("KILL", other) }
  wait_until("both have reported") { Sidekiq::ProcessSet.new.map { |process| process["pid"] }.sort == [worker, other].sort }
  expect Sidekiq::Stats.new.processes_size, 2
end
