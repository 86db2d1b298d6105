package server

import (
	"context"
	"io"
	"net/http"

	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/internal/data/backup"
	"github.com/isonomia-mesh/isonomia/node/internal/data/drill"
)

func (n *Server) lendDeposited(ctx context.Context, w http.ResponseWriter, q backup.ObjectsRequest) error {
	return answerWithFrames(ctx, w, q, n.backups.Lend)
}

func (n *Server) lendObjects(ctx context.Context, w http.ResponseWriter, q drill.ObjectsRequest) error {
	return answerWithFrames(ctx, w, q, n.drills.Lend)
}

// answerWithFrames returns an error only while that can still be the answer. A stream that broke off lacks its end frame.
func answerWithFrames[Q any](ctx context.Context, w io.Writer, q Q, lend backup.Lender[Q]) error {
	out := &framesAnswer{to: w}
	if err := lend(ctx, out, access.Node(ctx), q); !out.begun {
		return err
	}
	return nil
}

type framesAnswer struct {
	to    io.Writer
	begun bool
}

func (a *framesAnswer) Write(b []byte) (int, error) {
	a.begun = true
	return a.to.Write(b)
}
