package maildir

import (
	"slices"
	"strings"
)

// Files of Dovecot.
const (
	UIDListFile           = "dovecot-uidlist"        // the UID of each message of a Maildir folder
	UIDListLock           = UIDListFile + LockSuffix // held to change the UID list or the keywords
	UIDValidityFile       = "dovecot-uidvalidity"    // at the top of a user's mail, in every format
	KeywordsFile          = "dovecot-keywords"       // the names of a folder's keyword letters
	SubscriptionsFile     = "subscriptions"          // the folders that a mail program shows
	MboxSubscriptionsFile = ".subscriptions"
	ACLFile               = "dovecot-acl"
	ACLListFile           = "dovecot-acl-list" // a cache of the shared folders, which Dovecot rebuilds
	IndexLogFile          = "dovecot.index.log"
	IndexCacheFile        = "dovecot.index.cache"
	MapIndexFile          = "dovecot.map.index"
	MapLogFile            = "dovecot.map.index.log"  // the log of mdbox's index of all messages
	ListLogFile           = "dovecot.list.index.log" // the log of the index of folder names
	DboxAltLink           = "dbox-alt-root"          // a symbolic link to the alternative storage
)

// Files of Maildir++, Courier, Cyrus and Xapian.
const (
	QuotaFile         = "maildirsize"
	FolderMarkerFile  = "maildirfolder" // in every folder except the inbox
	CourierUIDList    = "courierimapuiddb"
	CourierPOP3List   = "courierpop3dsizelist"
	CourierLock       = "courier.lock" // in a folder's tmp; protects CourierUIDList
	CyrusHeader       = "cyrus.header" // identifies a folder
	XapianVersionFile = "iamglass"     // each commit replaces it by a rename
)

// Directories.
const (
	DboxFolders     = "mailboxes"  // the tree of folders in sdbox and mdbox
	DboxMails       = "dbox-Mails" // a folder's indexes, and in sdbox its messages
	DboxInbox       = DboxFolders + "/INBOX/" + DboxMails
	MdboxStorage    = "storage" // the mail of all folders
	MboxIndexes     = ".imap"   // Dovecot's indexes, beside mbox files
	CourierKeywords = "courierimapkeywords"
)

// Parts of names.
const (
	FlagsMark        = ":2,"    // separates a message's unique name from its flags
	SdboxPrefix      = "u."     // precedes a message's UID
	MdboxPrefix      = "m."     // precedes the number of a storage file
	TempPrefix       = ".temp." // Dovecot removes old files with this prefix
	LockSuffix       = ".lock"
	RotatedLogSuffix = ".log.2"
)

// Callers must not modify these lists.
var (
	// Parts are the subdirectories of a Maildir folder, in the order in which a message passes them.
	// Create them in this order too: Dovecot takes a directory with cur for a complete folder.
	Parts = []string{"tmp", "new", "cur"}
	// MessageParts are the Parts that hold delivered messages.
	MessageParts = []string{"new", "cur"}
	// MessageDirs are the directories in which IsMessage can be true.
	MessageDirs = []string{"cur", "new", DboxMails}

	// RootNames are the usual names of the mail directory in a home that have no other use.
	RootNames = []string{"Maildir", ".maildir", "mdbox", "sdbox"}
	// UsualRootNames adds the names that a home may also use for other things.
	UsualRootNames = append([]string{"mail", "maildir"}, RootNames...)
	// RootMarkers are the entries that identify the top of a user's mail. One is enough.
	RootMarkers = []string{"cur", DboxFolders, MboxIndexes, UIDValidityFile}

	// DeliveryFiles begin the names of the files with which a home forwards or filters its mail.
	DeliveryFiles = []string{".forward", ".dovecot.sieve", ".dovecot.svbin", ".qmail", ".courier", ".procmailrc", ".mailfilter"}

	// RightsFiles control who may use a folder.
	RightsFiles = []string{ACLFile, "dovecot-shared", "courierimapacl"}

	// SearchIndexDirs are the directories in which Dovecot's plugins keep Xapian databases.
	SearchIndexDirs = []string{"xapian-indexes", "fts-flatcurve"}
	// XapianTables hold the data of a Xapian database.
	XapianTables = []string{"postlist.glass", "termlist.glass", "position.glass", "docdata.glass", "spelling.glass", "synonym.glass"}

	// LargeMetadata lists the indexes and UID lists that grow with the number of messages or folders.
	LargeMetadata = slices.Concat(XapianTables, []string{
		UIDListFile, "dovecot.index", IndexCacheFile, IndexLogFile, "dovecot.index.log.2", "dovecot.index.thread",
		"dovecot.list.index", ListLogFile, MapIndexFile, MapLogFile, "dovecot.map.index.log.2",
		CourierUIDList, CourierPOP3List,
	})
)

// IsPart reports whether a name is among Parts. Outside Maildir++, a folder can have such a name too.
func IsPart(name string) bool { return slices.Contains(Parts, name) }

// IsMessagePart reports whether a name is among MessageParts.
func IsMessagePart(name string) bool { return slices.Contains(MessageParts, name) }

// IsDeletedFolder reports whether Dovecot gives this name to a folder while it deletes it. The rule is frozen.
func IsDeletedFolder(name string) bool { return strings.HasPrefix(name, "..DOVECOT-") }
