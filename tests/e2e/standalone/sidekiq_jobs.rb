# Sidekiq through Sentinel. Its server loads this file, and a thread in it sends the jobs. See applications.rs.
require 'sidekiq'

$stdout.sync = true
Redis.silence_deprecations = true
sentinels = ENV['SENTINEL_PORTS'].split.map { |port| { host: '127.0.0.1', port: port.to_i } }

# redis-rb 4 does not wrap the reset of a connection that it is opening to a server that has been killed.
CONNECTION_ERRORS = [Redis::BaseConnectionError, Errno::ECONNRESET].freeze

def tolerate(error)
  return if CONNECTION_ERRORS.any? { |kind| error.is_a?(kind) }
  return if error.message.match?(/^(READONLY|LOADING|UNBLOCKED|EXECABORT)/)

  # The test shows only the end of the log.
  warn error.full_message(order: :bottom)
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
