package server

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/previews"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/change"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/security/secrets"
)

func (n *Server) postPlan(ctx context.Context, req api.PlanRequest) (api.Plan, error) {
	if err := cmp.Or(n.checkMayCopy(ctx, req.CopyOf), decodeModelFilesToUTF8(req.Files)); err != nil {
		return api.Plan{}, err
	}
	return n.cfg.Deployer.Plan(ctx, req, n.authorizeUses)
}

func (n *Server) postDeploy(ctx context.Context, req api.DeployRequest) (api.DeployReply, error) {
	if err := cmp.Or(n.checkMayCopy(ctx, req.CopyOf), decodeModelFilesToUTF8(req.Files), n.authorizeImports(ctx, req)); err != nil {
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

func (n *Server) readProject(ctx context.Context, req api.ProjectRequest) (api.DeployedProject, error) {
	out, err := n.cfg.Deployer.Project(ctx, api.ProjectRequest{System: req.System, Generation: req.Generation})
	if err != nil || !req.WithSecrets {
		return out, err
	}
	used := state.SecretsOfTranslation(state.Source{Files: map[string][]byte{api.ComposeModelFile: []byte(out.Model)}})
	present, err := n.door.presentValues(ctx, secrets.ValuesRequest{System: out.System, Names: state.SortedKeys(used)})
	out.Secrets = make(map[string][]byte, len(present))
	for name, secret := range present {
		out.Secrets[name] = secret.Value
	}
	return out, err
}

func (n *Server) compareDeployment(ctx context.Context, req api.CompareRequest) (out api.Differences, err error) {
	system := cluster.SystemOf(req.System)
	if err := cluster.CheckSystem(system); err != nil {
		return out, err
	}
	names := state.SortedKeys(req.Secrets)
	present, err := n.door.presentValues(ctx, secrets.ValuesRequest{System: system, Names: names})
	if err != nil {
		return out, err
	}
	out.Versions = map[string]uint64{}
	for _, name := range names {
		stored, isSet := present[name]
		if stored.Is(req.Secrets[name]) {
			continue
		}
		if out.Secrets = append(out.Secrets, name); isSet {
			out.Versions[name] = stored.Version
		}
		if stored.HasReplaced(req.Secrets[name]) {
			out.Outdated = append(out.Outdated, name)
		}
	}
	if req.Project == nil && len(req.CredentialsOfCopy) == 0 {
		return out, nil
	}
	stored, err := n.readProject(ctx, api.ProjectRequest{System: system, WithSecrets: len(req.CredentialsOfCopy) > 0})
	if err != nil && api.CodeOf(err) != api.CodeNotFound {
		return out, err
	}
	out.Project = req.Project != nil && !change.IsSameProject(stored.Project, req.Project)
	out.Shared = previews.SharedCredentials(req.CredentialsOfCopy, stored.Secrets)
	return out, nil
}
