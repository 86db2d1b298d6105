package build

import (
	"context"
	"regexp"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/programs"
	"github.com/isonomia-mesh/isonomia/model/ospackage"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// CallLacks is the RPC that asks another node whether it fails one of a build's requirements.
var CallLacks = rpc.Call[[]string, bool]{Pattern: "POST /build-lacks", From: rpc.Managers, Idempotent: true}

const requirementCheckTimeout = 5 * time.Second

// Lacks reports whether this machine currently fails one of a build's requirements.
func Lacks(ctx context.Context, requirements []string) (bool, error) {
	for _, text := range requirements {
		r, err := types.ParseRequirement(text)
		if err != nil {
			return false, err
		}
		if r.Operator == "" {
			_, err = lookIn(searchPath, r.Program)
		} else {
			err = programs.Check(ctx, r)
		}
		if err != nil {
			return true, ctx.Err()
		}
	}
	return false, nil
}

// nodesFailingRequirements returns the nodes that report that they fail a requirement. Nodes that do not answer are left out.
func (b *Builder) nodesFailingRequirements(ctx context.Context, nodes, requirements []string) (ids []string) {
	if len(requirements) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, requirementCheckTimeout)
	defer cancel()
	for _, answer := range rpc.Each(nodes, func(id string) (bool, error) {
		if id == b.cfg.Node {
			return Lacks(ctx, requirements)
		}
		return rpc.Ask(ctx, CallLacks, b.cfg.Peers, id, requirements)
	}) {
		if answer.Err == nil && answer.Value {
			ids = append(ids, answer.Node)
		}
	}
	return ids
}

type buildTool struct {
	name, pkg string
	programs  []string // the programs whose presence shows that a node has the tool
}

// missingToolFromOutput finds the missing tool in a failed build's output. A build script can run any program, so this cannot be known earlier.
func missingToolFromOutput(message string) (t buildTool, found bool) {
	if strings.Contains(message, "ensurepip is not") { // on Debian, Python's venv module is in a separate package
		return buildTool{name: "Python's module venv", pkg: ospackage.Venv}, true
	}
	const program = `(\w[\w.+-]{0,63})`
	for _, pattern := range []string{
		`there is no program "` + program + `"`, // matches the error that lookIn returns for a missing program
		`(?m)(?:\d|sh|exec): ` + program + `: (?:command )?not found$`,
		`(?m)\b(?:env|make(?:\[\d+\])?): ['‘]?` + program + `['’]?: No such file or directory$`,
		"linker `" + program + "` not found",
	} {
		if all := regexp.MustCompile(pattern).FindAllStringSubmatch(message, -1); all != nil {
			name := all[len(all)-1][1] // take the last missing program, because the script may have coped without the earlier ones
			return buildTool{name, ospackage.Of(name), []string{name}}, true
		}
	}
	return buildTool{}, false
}

type missingToolOnNode struct {
	node string // the node's name
	tool buildTool
}

func missingToolsError(failed *api.Error, lacks []missingToolOnNode) error {
	var each []string
	for _, l := range lacks {
		each = append(each, l.node+" lacks "+l.tool.name)
	}
	first := lacks[0]
	return &api.Error{Code: api.CodeBuildFailed,
		Message: "build: " + strings.Join(each, ", ") + "\nOn " + first.node + ": " + strings.TrimPrefix(failed.Message, "build: "),
		Hint:    strings.TrimSpace(failed.Hint + " Install " + first.tool.name + " on one node: " + ospackage.Command([]string{first.tool.pkg}, first.node))}
}
