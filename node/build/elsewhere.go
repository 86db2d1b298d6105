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
	"github.com/isonomia-mesh/isonomia/node/rpc"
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

// place runs a build on the first node that has its programs. A build that fails for another reason is not repeated.
func (b *Builder) place(ctx context.Context, req api.BuildRequest, log func(string)) (api.BuildEvent, error) {
	s, platform := b.cfg.Replica.State(), cmp.Or(req.For, b.own())
	nodes, err := nodesFor(s, cmp.Or(req.System, api.DefaultSystem), b.cfg.Node, b.own(), platform)
	if err != nil {
		return api.BuildEvent{}, err
	}
	var lacks []missingToolOnNode
	var failed *api.Error // the first build that lacked something
	for queue := rank(s, b.cfg.Node, nodes, req.Pinned, b.nodesFailingRequirements(ctx, nodes, req.Requires)); len(queue) > 0; {
		id := queue[0]
		queue = queue[1:]
		ev, buildErr := b.on(ctx, id, req, log)
		isOwnFault := api.CodeOf(buildErr) == api.CodeBuildFailed
		if buildErr == nil || ctx.Err() != nil || !isOwnFault && id == b.cfg.Node {
			return ev, buildErr
		}
		if !isOwnFault {
			err = &api.Error{Code: api.CodeUnreachable, Message: fmt.Sprintf("build: %s, which has %s, could not run the build: %v", s.NodeName(id), platform, buildErr), Hint: "See isonomia members."}
			log(err.Error())
			continue
		}
		said, _ := errors.AsType[*api.Error](buildErr)
		tool, found := missingToolFromOutput(said.Message)
		if !found {
			return ev, buildErr
		}
		log(s.NodeName(id) + " lacks " + tool.name)
		without := b.nodesFailingRequirements(ctx, queue, tool.programs)
		queue = slices.DeleteFunc(queue, func(id string) bool { return slices.Contains(without, id) })
		for _, id := range append([]string{id}, without...) {
			lacks = append(lacks, missingToolOnNode{s.NodeName(id), tool})
		}
		failed = cmp.Or(failed, said)
	}
	if failed != nil {
		err = missingToolsError(failed, lacks)
	}
	return api.BuildEvent{}, err
}

func (b *Builder) on(ctx context.Context, node string, req api.BuildRequest, log func(string)) (api.BuildEvent, error) {
	if node == b.cfg.Node {
		return b.here(ctx, req, log)
	}
	log("building on " + b.cfg.Replica.State().NodeName(node))
	req.Here = true
	return b.at(ctx, node, req, log)
}

// nodesFor returns the nodes that can take a system's build for a platform, or why there are none. own is the platform of self.
func nodesFor(s *state.State, system, self, own, platform string) (able []string, err error) {
	if own == platform {
		if able = []string{self}; s.Nodes.At(self).Role() == state.RoleWorker { // it gives no work to others
			return able, nil
		}
	}
	var down []string
	others := map[string]bool{}
	for id, n := range s.Nodes.All() {
		switch kind := systemOf(n); {
		case n.Left || n.Removed || !n.Accepts(system):
		case kind != platform:
			others[kind] = true
		case n.Down || n.Sick != "":
			down = append(down, n.Name)
		case id != self:
			able = append(able, id)
		}
	}
	switch {
	case len(able) > 0:
		return able, nil
	case len(down) > 0:
		return nil, &api.Error{Code: api.CodeBuildFailed, Hint: "See isonomia members.",
			Message: fmt.Sprintf("build: the package is for %s, and the nodes of that platform are down or unhealthy: %s", platform, strings.Join(down, ", "))}
	}
	return nil, &api.Error{Code: api.CodeBuildFailed, Message: fmt.Sprintf("build: the package is for %s, and no node has that platform: the cluster has %s", platform, strings.Join(slices.Sorted(maps.Keys(others)), " and ")),
		Hint: fmt.Sprintf("Add a machine with %s to the cluster, or build the package beforehand and give that directory.", platform)}
}

// rank returns the nodes to try, in order. Managers come first, for only their builds are recorded; of them, those that can
// run the service. Workers are less trusted, so beside these managers they build only what is pinned to them.
func rank(s *state.State, self string, nodes, pinned, lacking []string) []string {
	var managers, workers struct{ fit, unfit []string }
	for _, id := range nodes {
		group := &managers
		if s.Nodes.At(id).Role() == state.RoleWorker && id != self {
			group = &workers
		}
		if slices.Contains(lacking, id) || len(pinned) > 0 && !slices.Contains(pinned, s.NodeName(id)) {
			group.unfit = append(group.unfit, id)
		} else {
			group.fit = append(group.fit, id)
		}
	}
	switch {
	case len(managers.fit) > 0:
		return slices.Concat(managers.fit, managers.unfit)
	case len(managers.unfit) > 0 && len(pinned) == 0: // a constraint may keep the service off a worker
		return managers.unfit
	case len(managers.unfit) > 0:
		return slices.Concat(managers.unfit, workers.fit)
	}
	return slices.Concat(workers.fit, workers.unfit)
}

// at runs a build on the given node.
func (b *Builder) at(ctx context.Context, node string, req api.BuildRequest, log func(string)) (api.BuildEvent, error) {
	trees := append(slices.Collect(maps.Values(req.Uses)), req.Source)
	if err := b.cfg.Hold(ctx, node, trees); err != nil { // a worker gets nothing unasked
		return api.BuildEvent{}, err
	}
	answer, err := rpc.Open(ctx, rpc.Build, b.cfg.Peers, node, req)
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
