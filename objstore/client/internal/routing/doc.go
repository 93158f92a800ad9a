// Package routing has the values that the client's router shares with its components: the
// View of the cluster, the Backoff between retries, and the errors that end an operation.
//
// An operation loads the current View, tries the OSDs that it names, and waits with a Backoff.
// A newer cluster map ends that wait early. When the operation's time is over, it returns GaveUp.
package routing
