package build

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
)

// systemOf returns the kind of machine that a node is, as in "linux/arm64"; "" if it does not say.
func systemOf(n state.Node) string {
	if n.Attributes[state.AttrOS] == "" {
		return ""
	}
	return n.Attributes[state.AttrOS] + "/" + n.Attributes[state.AttrArch]
}

// own returns the kind of machine that this node is.
func (b *Builder) own() string {
	return cmp.Or(systemOf(b.cfg.Replica.State().Nodes.At(b.cfg.Node)), runtime.GOOS+"/"+runtime.GOARCH)
}

// elsewhere runs a build on a node of the requested platform, and fetches the package.
func (b *Builder) elsewhere(ctx context.Context, req api.BuildRequest, log func(string)) (api.BuildEvent, error) {
	s := b.cfg.Replica.State()
	var able, down []string
	others := map[string]bool{}
	for id, n := range s.Nodes.All() {
		switch system := systemOf(n); {
		case n.Left || n.Removed:
		case system != req.For:
			others[system] = true
		case n.Down || n.Sick != "":
			down = append(down, n.Name)
		default:
			able = append(able, id)
		}
	}
	slices.SortStableFunc(able, func(x, y string) int { // a manager may have everything already
		return map[bool]int{true: -1}[s.Nodes.At(x).Server] - map[bool]int{true: -1}[s.Nodes.At(y).Server]
	})
	last := &api.Error{Code: api.CodeBuildFailed, Message: fmt.Sprintf("build: it is for %s, and no node has that system: there are %s", req.For, strings.Join(slices.Sorted(maps.Keys(others)), " and ")),
		Hint: fmt.Sprintf("Have a machine with %s join, or build the package before and give that directory.", req.For)}
	if len(down) > 0 {
		last.Message = fmt.Sprintf("build: it is for %s, and the nodes with that system are down or sick: %s", req.For, strings.Join(down, ", "))
		last.Hint = "See isonomia members."
	}
	for _, id := range able {
		log("building on " + s.NodeName(id) + ", which has " + req.For)
		ev, err := b.at(ctx, id, req, log)
		var said *api.Error
		if err == nil || ctx.Err() != nil || errors.As(err, &said) && said.Code == api.CodeBuildFailed {
			return ev, err
		}
		last = &api.Error{Code: api.CodeUnreachable, Message: fmt.Sprintf("build: %s, which has %s, could not do it: %v", s.NodeName(id), req.For, err), Hint: "See isonomia members."}
	}
	return api.BuildEvent{}, last
}

// at runs a build on the given node.
func (b *Builder) at(ctx context.Context, node string, req api.BuildRequest, log func(string)) (api.BuildEvent, error) {
	trees := append(slices.Collect(maps.Values(req.Uses)), req.Source)
	if err := b.cfg.Hold(ctx, node, trees); err != nil { // a worker gets nothing unasked
		return api.BuildEvent{}, err
	}
	answer, err := rpc.Build.Open(ctx, b.cfg.Peers, node, req)
	if err != nil {
		return api.BuildEvent{}, err
	}
	defer answer.Body.Close()
	lines := bufio.NewScanner(answer.Body)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		var ev api.BuildEvent
		switch err := json.Unmarshal(lines.Bytes(), &ev); {
		case err != nil:
			return ev, err
		case ev.Error != nil:
			return api.BuildEvent{}, ev.Error
		case ev.Output != "":
			return ev, b.cfg.Fetch(ctx, ev.Output)
		}
		log(ev.Log)
	}
	return api.BuildEvent{}, cmp.Or(lines.Err(), errors.New("the build ended without a result"))
}
