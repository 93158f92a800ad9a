package osdrpc

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pillarbox/objstore"
	"pillarbox/osd/osdrpc/osdv1"
)

// NoAnswer is a call that an OSD did not answer: it could not be reached, the
// connection broke, or the caller's time was up. The call may have been carried
// out or not. It is Unavailable, and what ended the caller's context if that did.
type NoAnswer struct {
	OSD int
	Err error
}

func (e *NoAnswer) Error() string { return fmt.Sprintf("osd.%d does not answer: %v", e.OSD, e.Err) }

// Unwrap makes errors.Is(err, objstore.Unavailable) hold.
func (e *NoAnswer) Unwrap() []error { return []error{objstore.Unavailable, e.Err} }

// answer is an error that an OSD answered with.
type answer struct {
	osd  int
	text string
	kind error // a Kind, a LeaderError, ErrChunkConflict, or nil
}

func (e *answer) Error() string {
	prefix := osdName(e.osd) + ": "
	return prefix + strings.TrimPrefix(e.text, prefix)
}

func (e *answer) Unwrap() error { return e.kind }

// grpcCodes are for those who look at the traffic with other tools; a Conn goes
// by the detail, and by conflictCode.
var grpcCodes = map[objstore.Kind]codes.Code{
	objstore.NotFound: codes.NotFound, objstore.Exist: codes.AlreadyExists, objstore.Invalid: codes.InvalidArgument,
	objstore.NoSpace: codes.ResourceExhausted, objstore.Quota: codes.ResourceExhausted, objstore.Corrupt: codes.DataLoss,
	objstore.NotPermitted: codes.PermissionDenied, objstore.Unavailable: codes.Unavailable, objstore.Unsupported: codes.Unimplemented,
}

// conflictCode, with the kind Unavailable, is objstore.ErrChunkConflict. Older clients
// see only the kind, and so also report a temporary failure.
const conflictCode = codes.AlreadyExists

// errToWire makes the status of a failed call.
func errToWire(err error) error {
	if err == nil {
		return nil
	}
	f, code := failureToWire(err), codes.Unknown
	text := string(f.GetText())
	switch {
	case errors.Is(err, objstore.ErrChunkConflict):
		code = conflictCode
	case f.GetKind() != 0:
		code = codes.FailedPrecondition
		if c, ok := grpcCodes[objstore.Kind(f.GetKind())]; ok {
			code = c
		}
	case errors.Is(err, context.Canceled):
		return status.Error(codes.Canceled, text)
	case errors.Is(err, context.DeadlineExceeded):
		return status.Error(codes.DeadlineExceeded, text)
	}
	st, derr := status.New(code, text).WithDetails(f)
	if derr != nil {
		return status.Error(codes.Internal, text)
	}
	return st.Err()
}

func failureToWire(err error) *osdv1.Failure {
	if err == nil {
		return nil
	}
	text := strings.ToValidUTF8(err.Error(), "\uFFFD")
	if len(text) > maxErrText {
		text = strings.ToValidUTF8(text[:maxErrText], "")
	}
	f := &osdv1.Failure{Text: []byte(text)}
	var leader *objstore.LeaderError
	var kind objstore.Kind
	if errors.As(err, &leader) {
		f.Kind, f.Leader = uint32(objstore.Elsewhere), &osdv1.Leader{Pg: leader.PG, Leader: int64(leader.Leader)}
	} else if errors.As(err, &kind) {
		f.Kind = uint32(kind)
	}
	return f
}

// unknownCall begins the text with which an OSD refuses a method that it lacks. The
// refusal passes through errToWire, which keeps the status code only in the text.
const unknownCall = "rpc error: code = Unimplemented desc = "

// errFromWire turns the status of a failed call back.
func errFromWire(ctx context.Context, osd int, err error) error {
	if err == nil {
		return nil
	}
	st, ok := status.FromError(err)
	if !ok {
		return &NoAnswer{OSD: osd, Err: err}
	}
	for _, d := range st.Details() {
		if f, ok := d.(*osdv1.Failure); ok {
			a := &answer{osd: osd, text: string(f.GetText()), kind: kindFromWire(f)}
			if a.kind == nil && strings.HasPrefix(a.text, unknownCall) {
				a.kind = objstore.Unsupported
			}
			if st.Code() == conflictCode && errors.Is(a.kind, objstore.Unavailable) {
				a.kind = objstore.ErrChunkConflict
			}
			return a
		}
	}
	switch {
	case ctx.Err() != nil:
		return &NoAnswer{OSD: osd, Err: ctx.Err()}
	case st.Code() == codes.DeadlineExceeded: // gRPC's own timer can be the first
		return &NoAnswer{OSD: osd, Err: fmt.Errorf("%w: %s", context.DeadlineExceeded, st.Message())}
	case st.Code() == codes.Unimplemented:
		return &answer{osd: osd, text: st.Message(), kind: objstore.Unsupported}
	case st.Code() == codes.ResourceExhausted: // larger than a message may be
		return &answer{osd: osd, text: st.Message(), kind: objstore.Invalid}
	}
	return &NoAnswer{OSD: osd, Err: err}
}

func kindFromWire(f *osdv1.Failure) error {
	switch l := f.GetLeader(); {
	case l != nil && l.GetLeader() >= -1 && l.GetLeader() <= maxOSD:
		return &objstore.LeaderError{PG: l.GetPg(), Leader: int(l.GetLeader())}
	case f.GetKind() == 0 || f.GetKind() > 255:
		return nil
	}
	return objstore.Kind(f.GetKind())
}
