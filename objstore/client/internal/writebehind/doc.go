// Package writebehind tracks the changes that a client has acknowledged before commit.
//
// If a volume has only one client, its Ordered changes do not wait for a commit:
//
//   - The leader responds as soon as it has ordered the change (Begin and Request).
//   - With a delegation, the client executes the change on its cached metadata and
//     sends it later in a batch (Execute).
//
// A Queue retains both kinds until they commit, and replays them to the next leader after
// a failover. Replay gives the same results only in the original order. A request may
// therefore be acknowledged before commit only if no other request of its volume is in
// flight, and every request first waits until the leader has the volume's unsent changes.
// docs/design/consistency.md describes the protocol, including the leader's side.
//
// # States of a change
//
// Queue.move makes every transition.
//
//	From             To         When
//	created          unsent     The client executes the change.
//	created          ordered    The leader acknowledges it before commit.
//	unsent           ordered    The leader responds to its batch or to its replay.
//	unsent, ordered  committed  The leader commits it or a later change.
//	unsent, ordered  lost       The lease expires, and the leader has no result for it.
//
// A failover changes no state: Replay sends the unsent and the ordered changes. If the
// leader's result differs from the acknowledged one, the change is reported as lost but
// leaves the queue like any other.
//
// # States of a delegation
//
// Each volume has one. delegation.fire makes every transition. A dot means no change.
//
//	State \ event  begin        offer    confirm    suspend  revoke
//	undelegated    .            offered  .          .        revoked
//	offered        .            .        delegated  .        revoked
//	delegated      .            .        .          offered  revoked
//	revoked        undelegated  .        .          .        .
//
//	begin    A request begins, and no other is in flight.
//	offer    A response carries the volume's next free ID.
//	confirm  The last request in flight ends, and no failed request can still be applied.
//	suspend  Like confirm, but the notification stream is not live.
//	revoke   A response has no offer, a request's outcome is unknown, the leader rejects a
//	         change or does not confirm its next free ID, the turn changes, or the client
//	         completes a recall.
//
// Execute needs the state delegated and no request in flight. The state revoked lasts until
// all requests in flight have ended, because their responses may carry outdated offers.
// A recall is independent of these states, because it can overtake the offer. It hides
// the delegation from Queue.Delegation until the next revoke.
//
// # Turns
//
// A placement group's turn changes whenever the client reclaims its state from a leader or
// splits the group. Responses from an earlier turn are ignored: the replay may have missed
// their changes.
//
// # Concurrency
//
// Any goroutine may call a Queue. One mutex guards its state, and is never held across a
// request. Each group with uncommitted changes has one sender goroutine.
package writebehind
