package server

import (
	"net/http"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/build"
)

// postBuild streams the log of the build, and the package's tree at the end.
func (n *Server) postBuild(w http.ResponseWriter, r *http.Request) {
	req, err := decode[api.BuildRequest](r)
	if err == nil {
		err = build.Check(&req)
	}
	if err != nil {
		writeError(w, err)
		return
	}
	n.cfg.Content.BeginUpload(r.Header.Get(api.UploadHeader))
	out := newLines(w)
	ev, err := n.cfg.Builds.Build(r.Context(), req, func(line string) error { return out.send(api.BuildEvent{Log: line}) })
	if err != nil {
		ev = api.BuildEvent{Error: asError(err)}
	}
	_ = out.send(ev)
}
