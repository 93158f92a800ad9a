# Formats the value of a setting as TOML.
function pillarbox::toml(Data $value) >> String {
  case $value {
    Array:   { "[${value.map |$item| { pillarbox::toml($item) }.join(', ')}]" }
    String:  { ['"', $value.regsubst(/["\\]/, '\\\\\\0', 'G'), '"'].join }
    default: { "${value}" }
  }
}
