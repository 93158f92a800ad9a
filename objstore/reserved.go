package objstore

// SwiftAccountsDir is the top-level volume with the metadata of Swift accounts. It is
// neither a mail account nor a bucket.
const SwiftAccountsDir = ".swift"

// KeyAttr is the attribute of an encrypted volume's top directory that holds its wrapped key.
const KeyAttr = "trusted.pillarbox.key"
