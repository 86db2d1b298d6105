package server

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net/http"
	"runtime"
	"runtime/pprof"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

const (
	cpuProfile          = "cpu"
	profileExtraTimeout = 30 * time.Second // time allowed for a node's answer, in addition to the sampling time
)

type profileRequest struct {
	Kind    string `json:"kind"`
	Seconds int    `json:"seconds"`
}

func (n *Server) getProfile(w http.ResponseWriter, r *http.Request) {
	b, err := n.fetchRequestedProfile(r)
	if err != nil {
		writeError(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	_, _ = w.Write(b)
}

func (n *Server) fetchRequestedProfile(r *http.Request) ([]byte, error) {
	id, err := nodeParam(r, n.cluster)
	if err != nil {
		return nil, err
	}
	seconds, err := intParam(r, "seconds", api.DefaultProfileSeconds)
	if err != nil {
		return nil, err
	}
	req := profileRequest{Kind: cmp.Or(r.URL.Query().Get("kind"), cpuProfile), Seconds: seconds}
	ctx, cancel := context.WithTimeout(r.Context(), time.Duration(min(seconds, api.MaxProfileSeconds))*time.Second+profileExtraTimeout)
	defer cancel()
	return rpc.On(ctx, callProfile, n.cluster.Present, id, req, takeProfile)
}

func takeProfile(ctx context.Context, req profileRequest) ([]byte, error) {
	var b bytes.Buffer
	switch {
	case !slices.Contains(api.ProfileKinds(), req.Kind):
		return nil, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("there is no profile of kind %.40q", req.Kind), Hint: "The kinds are " + strings.Join(api.ProfileKinds(), ", ") + "."}
	case req.Kind != cpuProfile:
		runtime.GC() // collect garbage first, because a memory profile shows the heap as of the last collection
		err := pprof.Lookup(req.Kind).WriteTo(&b, 0)
		return b.Bytes(), err
	case req.Seconds < 1 || req.Seconds > api.MaxProfileSeconds:
		return nil, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("a cpu profile must last 1 to %d seconds, not %d", api.MaxProfileSeconds, req.Seconds)}
	}
	if pprof.StartCPUProfile(&b) != nil {
		return nil, &api.Error{Code: api.CodeConflict, Message: "another cpu profile of that node is being taken", Hint: "Try again when that profile is complete."}
	}
	wait.For(ctx, time.Duration(req.Seconds)*time.Second)
	pprof.StopCPUProfile()
	return b.Bytes(), ctx.Err()
}
