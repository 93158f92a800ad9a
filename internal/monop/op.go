// Package monop sends typed commands to the monitors.
//
// Package moncmd declares the commands. The types of their responses belong to the public
// API of package mon, which imports moncmd, so this package pairs the two.
package monop

import (
	"context"

	"pillarbox/internal/core/moncmd"
)

// Sender delivers an encoded command.
type Sender = moncmd.Sender

// Op is a command with the type of its response.
type Op[Req, Res any] struct {
	moncmd.Command[Req]
}

// Call sends a request and returns the response.
func (op Op[Req, Res]) Call(ctx context.Context, send Sender, req Req) (Res, error) {
	var res Res
	err := op.Send(ctx, send, req, &res)
	return res, err
}

func returning[Res, Req any](c moncmd.Command[Req]) Op[Req, Res] { return Op[Req, Res]{c} }
