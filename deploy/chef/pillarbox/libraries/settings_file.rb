module Pillarbox
  # Formats and verifies the settings file.
  module SettingsFile
    PATH = '/etc/pillarbox/pillarbox.toml'.freeze
    HEADER = "# Managed by Chef. Change the node's pillarbox attributes instead of this file.\n".freeze

    class << self
      def render(settings)
        HEADER + settings.map { |name, values| table(name, values) }.join
      end

      # Raises an error that names the invalid setting. Chef hides the output of a verify command.
      def verify(path)
        # A why-run has not installed the program that knows these settings.
        return true if Chef::Config[:why_run]

        result = Mixlib::ShellOut.new('/usr/bin/pillarbox', 'settings', 'check', path).run_command
        raise Chef::Exceptions::ValidationFailed, "#{PATH} was not changed: #{result.stderr}" if result.error?

        true
      end

      private

      def table(name, values)
        raise ArgumentError, "pillarbox: invalid table name #{name.inspect}" unless name.match?(/\A(\w+|osd\.[\w-]+)\z/)

        lines = values.map do |key, value|
          raise ArgumentError, "pillarbox: invalid key #{key.inspect} in [#{name}]" unless key.match?(/\A[a-z0-9-]+\z/)

          "#{key} = #{literal(value, "#{key} in [#{name}]")}\n"
        end
        "\n[#{name}]\n#{lines.join}"
      end

      def literal(value, setting)
        case value
        when true, false, Integer, Float then value.to_s
        when Array then "[#{value.map { |item| literal(item, setting) }.join(', ')}]"
        when /\A[^[:cntrl:]]*\z/ then %("#{value.to_s.gsub(/["\\]/) { |character| "\\#{character}" }}")
        else
          raise ArgumentError,
                "pillarbox: #{setting} must be a boolean, a number, an array or a string without control characters"
        end
      end
    end
  end
end
