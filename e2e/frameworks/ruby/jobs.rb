# The jobs and configuration that the test program shares with its Sidekiq process.

require "sidekiq"

Redis.silence_deprecations = true
Redis.sadd_returns_boolean = false
Sidekiq.redis = {url: "redis://127.0.0.1:#{ENV.fetch("REDIS_PORT")}", network_timeout: 90}
Sidekiq.options[:poll_interval_average] = 0.3
Sidekiq.logger.level = Logger::WARN

class RecordJob
  include Sidekiq::Job

  def perform(name, value)
    Sidekiq.redis { |redis| redis.rpush("sidekiq:#{name}", value) }
  end
end

class FailingJob
  include Sidekiq::Job
  sidekiq_options retry: 1
  sidekiq_retry_in { 3600 }

  def perform
    raise "broken"
  end
end
