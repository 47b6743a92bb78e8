# Sidekiq. Its server loads this file, and a thread in it sends the jobs. See ../jobs.py.
require 'securerandom'
require 'sidekiq'

$stdout.sync = true
Redis.silence_deprecations = true

class Note
  include Sidekiq::Worker

  def perform(name)
    print "done #{name}\n"
  end
end

Sidekiq.configure_server do |config|
  config.redis = { url: "redis://127.0.0.1:#{ENV['PORT']}" }
  config.logger.level = Logger::ERROR
  config.on(:startup) do
    Thread.new do
      until File.exist?(ENV['STOP'])
        sleep ENV['PAUSE'].to_f
        begin
          Note.perform_async(name = SecureRandom.hex)
          print "sent #{name}\n"
        rescue StandardError => e
          warn e.inspect
        end
      end
    end
  end
end
