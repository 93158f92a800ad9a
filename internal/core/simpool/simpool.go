// Package simpool lets the simulator add external pools that need no network.
package simpool

import "pillarbox/objstore/pool"

// Types are further pool types. Set it before the first pool is opened.
var Types map[string]pool.Type
