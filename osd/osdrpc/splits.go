package osdrpc

import (
	"context"
	"fmt"
	"strconv"

	"google.golang.org/grpc/metadata"

	"pillarbox/objstore"
)

// splitsKey carries objstore.SplitsOf in a call's metadata. It is absent for 0.
const splitsKey = "pillarbox-splits"

func sendSplits(ctx context.Context) context.Context {
	if n := objstore.SplitsOf(ctx); n != 0 {
		return metadata.AppendToOutgoingContext(ctx, splitsKey, strconv.Itoa(n))
	}
	return ctx
}

func receiveSplits(ctx context.Context) (context.Context, error) {
	v := metadata.ValueFromIncomingContext(ctx, splitsKey)
	if len(v) == 0 {
		return ctx, nil
	}
	n, err := strconv.ParseUint(v[0], 10, 8)
	if err != nil || len(v) > 1 {
		return nil, fmt.Errorf("split count %q: %w", v, objstore.Invalid)
	}
	return objstore.WithSplits(ctx, int(n)), nil
}
