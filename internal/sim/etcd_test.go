//go:build sim || lint

package sim

import _ "unsafe" // for go:linkname

// Etcd's watches select on this channel, which is never closed. It is created outside the
// bubble, so that would stop simulated time. A nil channel has the same meaning.
//
//go:linkname etcdNeverDone go.etcd.io/etcd/client/v3.valCtxCh
var etcdNeverDone chan struct{}

func init() { etcdNeverDone = nil }
