package server

import (
	"context"
	"crypto/subtle"
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/change"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/security/access"
)

func (n *Server) postPlan(ctx context.Context, req api.PlanRequest) (api.Plan, error) {
	if err := decodeModelFilesToUTF8(req.Files); err != nil {
		return api.Plan{}, err
	}
	return n.cfg.Deployer.Plan(ctx, req, n.authorizeUses)
}

func (n *Server) postDeploy(ctx context.Context, req api.DeployRequest) (api.DeployReply, error) {
	if err := decodeModelFilesToUTF8(req.Files); err != nil {
		return api.DeployReply{}, err
	}
	return n.cfg.Deployer.Deploy(ctx, req, n.authorizeUses)
}

func (n *Server) postCompose(ctx context.Context, req change.Submission) (api.DeployReply, error) {
	if err := access.MayCompose(n.cluster.Raft.State(), access.Node(ctx), req.Useless); err != nil {
		return api.DeployReply{}, err
	}
	return n.cfg.Deployer.ComposeHere(ctx, req)
}

// decodeModelFilesToUTF8 turns the files of a client's request into plain UTF-8, before a leader of any release reads or stores them.
func decodeModelFilesToUTF8(files map[string][]byte) error {
	for _, name := range state.SortedKeys(files) {
		isCode := config.IsModelFile(name) || config.IsVarsFile(name) || strings.HasSuffix(name, config.InventorySuffix) || name == config.GivenFile
		if !isCode && !textfile.IsUTF16(files[name]) {
			continue // leave data files alone, because the model's function file() returns UTF-8 files unchanged
		}
		text, err := textfile.Decode(files[name])
		if err != nil {
			return &api.Error{Code: api.CodeInvalidModel, Where: name, Message: fmt.Sprintf("read %q: %v", name, err)}
		}
		files[name] = text
	}
	return nil
}

func (n *Server) compareDeployment(ctx context.Context, req api.CompareRequest) (out api.Differences, err error) {
	system := cluster.SystemOf(req.System)
	if err := cluster.CheckSystem(system); err != nil {
		return out, err
	}
	for _, name := range state.SortedKeys(req.Secrets) {
		stored, err := n.door.reveal(ctx, api.SecretRequest{System: system, Name: name})
		if err != nil && api.CodeOf(err) != api.CodeNotFound {
			return out, err
		}
		if subtle.ConstantTimeCompare(stored.Value, req.Secrets[name]) == 0 {
			out.Secrets = append(out.Secrets, name)
		}
	}
	if req.Project == nil {
		return out, nil
	}
	stored, err := n.cfg.Deployer.Project(ctx, api.ProjectRequest{System: system})
	if err != nil && api.CodeOf(err) != api.CodeNotFound {
		return out, err
	}
	out.Project = !change.IsSameProject(stored.Project, req.Project)
	return out, nil
}
