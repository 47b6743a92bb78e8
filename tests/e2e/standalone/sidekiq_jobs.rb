# Sidekiq through Sentinel. Its server loads this file, and a thread in it sends the jobs. See applications.rs.
require 'sidekiq'

$stdout.sync = true
Redis.silence_deprecations = true
sentinels = ENV['SENTINEL_PORTS'].split.map { |port| { host: '127.0.0.1', port: port.to_i } }

def tolerate(error)
  return if error.is_a?(Redis::BaseConnectionError) || error.message.match?(/^(READONLY|LOADING|UNBLOCKED|EXECABORT)/)

  warn error.full_message
  exit!(1)
end

class Note
  include Sidekiq::Worker

  def perform(number)
    Sidekiq.redis { |redis| redis.zadd('done:sidekiq', number, number) }
  end
end

Sidekiq.configure_server do |config|
  config.redis = { url: 'redis://main', sentinels: sentinels, role: :master }
  config.logger.level = Logger::WARN
  config.error_handlers << ->(error, _context) { tolerate(error) }
  config.on(:startup) do
    Thread.new do
      loop do
        sleep 0.05
        Note.perform_async(Sidekiq.redis { |redis| redis.incr('sent:sidekiq') })
      rescue StandardError => e
        tolerate(e)
      end
    end
  end
end
