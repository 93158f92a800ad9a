package objstore

// SwiftAccountsDir is the top-level volume with the metadata of Swift accounts. It is
// neither a mail account nor a bucket.
const SwiftAccountsDir = ".swift"
