package server

import (
	"context"
	"io"
	"net/http"

	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/internal/data/backup"
	"github.com/isonomia-mesh/isonomia/node/internal/data/drill"
)

func (n *Server) serveBackupObjects(ctx context.Context, w http.ResponseWriter, q backup.ObjectsRequest) error {
	return streamBackupObjects(ctx, w, q, n.backups.Lend)
}

func (n *Server) serveDrillObjects(ctx context.Context, w http.ResponseWriter, q drill.ObjectsRequest) error {
	return streamBackupObjects(ctx, w, q, n.drills.Lend)
}

// streamBackupObjects streams a backup's objects to a node. After the first write it returns no error; the reader notices the missing end frame.
func streamBackupObjects[Q any](ctx context.Context, w io.Writer, q Q, lend backup.Lender[Q]) error {
	out := &objectStreamWriter{to: w}
	if err := lend(ctx, out, access.Node(ctx), q); !out.begun {
		return err
	}
	return nil
}

type objectStreamWriter struct {
	to    io.Writer
	begun bool
}

func (a *objectStreamWriter) Write(b []byte) (int, error) {
	a.begun = true
	return a.to.Write(b)
}
