# The tables of the settings file by name. Strings cannot hold control characters.
type Pillarbox::Settings = Hash[
  Pattern[/\A(mount|mon|osd|s3|ship|backup|dashboard|osd\.[\w-]+)\z/],
  Hash[
    Pattern[/\A[a-z0-9-]+\z/],
    Variant[Boolean, Numeric, Pattern[/\A[^[:cntrl:]]*\z/], Array[Pattern[/\A[^[:cntrl:]]*\z/]]],
  ],
]
