# The Sidekiq job and its producer. run.py describes how they are used.

require "sidekiq"

# Debian's Sidekiq would print warnings for every job, because its Redis library is newer.
Redis.silence_deprecations = true
Redis.sadd_returns_boolean = false

class RecordJob
  include Sidekiq::Job

  def perform(number)
    File.write(ENV.fetch("RECORDS"), "#{number}\n", mode: "a")
  end
end

if $PROGRAM_NAME == __FILE__
  # After the default timeout of five seconds, the client would add the job a second time.
  Sidekiq.redis = {network_timeout: 60}
  $stdin.each_line { |line| RecordJob.perform_async(Integer(line)) }
end
