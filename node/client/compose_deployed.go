package client

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/text/words"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

// loadProject reads a Compose project, completes it from its last deployment, and translates it.
func (p *preparation) loadProject(ctx context.Context, opts compose.Options) (*Model, error) {
	if err := p.checkForCompose(); err != nil {
		return nil, err
	}
	opts.Services, opts.Passed = p.Services, slices.Concat(opts.Passed, p.Variables)
	system := p.change.Request.System
	if !p.FromCluster && p.System == "" {
		if name, known := compose.SystemOf(opts); known { // reads only the name, because loading needs the variables that this system stores
			system, opts.NamesSystem = name, true
		}
	}
	last, err := p.lastDeployment(ctx, system)
	if err != nil {
		return nil, p.preferProjectErrors(ctx, opts, err)
	}
	if p.last, p.source, opts.Deployed = nil, last.Source, last; last.Model != "" {
		p.last = last
	}
	load := compose.Load
	if p.FromCluster {
		if last.Project == nil {
			return nil, noStoredProjectError(system, last.Model != "")
		}
		p.showNotef("Using the Compose files and variables that the cluster keeps from generation %d.", last.Generation)
		load = compose.LoadStored
	}
	p.project = load(ctx, opts)
	if opts.RemoveVariables, err = p.askToRemoveLostVariables(); err != nil {
		return nil, err
	} else if opts.RemoveVariables {
		p.project = load(ctx, opts)
	}
	if err := p.checkSystemHasOwnVariables(ctx, system, opts); err != nil {
		return nil, err
	}
	p.hostPaths = p.newHostPathFinder(ctx, system)
	p.project.Nodes, p.project.HostPaths = last.Nodes, p.hostPaths
	if p.project.Prebuilt, err = p.builtImages(ctx, system); err != nil {
		return nil, err
	}
	p.configureProject(p.project)
	m, err := modelOfProject(ctx, p.project, p.LoadOptions)
	return m, cmp.Or(err, p.hostPaths.err)
}

// preferProjectErrors returns the local Compose project's own errors if it has any, and otherwise err, which came from the cluster.
func (p *preparation) preferProjectErrors(ctx context.Context, opts compose.Options, err error) error {
	if p.FromCluster {
		return err
	}
	_, invalid := translate(compose.Load(ctx, opts), nil, nil, LoadOptions{})
	return cmp.Or(invalid, err)
}

// confirmJoinedNetworks asks before a deployment opens a project's networks to other projects. --yes is not enough, because a script that passes it
// may deploy unchanged files.
func (p *preparation) confirmJoinedNetworks() error {
	m := p.model.Compose
	if m == nil || len(m.JoinedNetworks) == 0 || p.Recreate {
		return nil
	}
	networks := words.OneLine(strings.Join(m.JoinedNetworks, ", "))
	if p.Confirm == nil {
		return &api.Error{Code: api.CodeConflict, Message: "nothing was changed: other projects could reach this project's services through " + networks,
			Hint: "If that is right, run isonomia up --force-recreate once. Otherwise remove external and name from the network."}
	}
	return p.Confirm("Let other projects reach this project's services through " + networks + "?")
}

// lastDeployment returns the Compose project last deployed as the system, which has no Model if there is none. If the project's files are on this
// machine, it fetches only an outline at first, because the audit log records who has read the stored files and values.
func (p *preparation) lastDeployment(ctx context.Context, system string) (last *compose.Deployed, err error) {
	req := api.ProjectRequest{System: system, CopyOf: p.CopyOf}
	last = &compose.Deployed{Secret: p.deployedSecrets(ctx, system), Differing: func(secrets map[string]string) (map[string]uint64, error) {
		differences, err := p.compareWithCluster(ctx, &Change{Request: api.PlanRequest{System: system}, Secrets: secrets})
		return differences.Versions, err
	}}
	if p.FromCluster {
		last.DeployedProject, err = p.wholeProject(ctx, req)
	} else {
		last.DeployedProject, err = p.API.ProjectOutline(ctx, req)
		last.Secrets = map[string][]byte{}
		last.Whole = func() (*api.Project, error) {
			whole, err := p.wholeProject(ctx, req)
			maps.Copy(last.Secrets, whole.Secrets)
			return whole.Project, err
		}
	}
	switch {
	case p.FromCluster && api.CodeOf(err) == api.CodeNotFound:
		return last, nil
	case err == nil && last.Translation == nil: // such a node would accept the model, and forget whether Traefik's labels apply
		return nil, &api.Error{Code: api.CodeConflict, Message: "the cluster runs an older version of Isonomia than this command, and cannot take its Compose projects",
			Hint: "Upgrade the nodes with isonomia node upgrade, or use the cluster's version of the command. isonomia members shows that version."}
	}
	p.change.Request.MergedWith = new(last.Intent)
	return last, err
}

func (c *Client) wholeProject(ctx context.Context, req api.ProjectRequest) (api.DeployedProject, error) {
	req.WithSecrets = true
	return c.API.Project(ctx, req)
}

// deployedSecrets returns the function for compose.Deployed.Secret.
func (c *Client) deployedSecrets(ctx context.Context, system string) func(name string) (string, error) {
	return func(name string) (string, error) {
		secret, err := c.API.RevealSecret(ctx, api.SecretRequest{System: system, Name: name})
		if api.CodeOf(err) == api.CodeNotFound {
			return "", nil
		}
		return string(secret.Value), err
	}
}

func noStoredProjectError(system string, wasDeployed bool) error {
	e := &api.Error{Code: api.CodeNotFound, Message: "there is no Compose file here, and no Compose project was deployed as system " + system,
		Hint: "Change to the project's directory, or specify the Compose file with -f."}
	if wasDeployed {
		e.Message = "there is no Compose file here, and the cluster has no stored Compose file for system " + system
		e.Hint = "Deploy the project once from its directory. From then on, the cluster keeps a copy of the Compose files."
	}
	return e
}

// addProjectToRequest completes the request with the translated project, for the cluster to keep.
func (p *preparation) addProjectToRequest() {
	m := p.model.Compose
	p.change.Request.Only = m.Selected
	if len(m.KeptBuilds) > 0 {
		p.showNotef("Not building %s again. To rebuild, add --build.", strings.Join(m.KeptBuilds, ", "))
	}
	p.storeProject()
}

func (p *preparation) storeProject() {
	project := p.model.Compose.Stored()
	encoded, _ := json.Marshal(project)
	if isProjectTooLargeToStore(encoded) {
		p.change.Warnings = append(p.change.Warnings, fmt.Sprintf("the cluster does not keep this project's files, because they are larger than %d KB when compressed", state.MaxProjectBytes>>10))
		return
	}
	var stored []byte
	if p.last != nil {
		stored, _ = json.Marshal(p.last.Project)
	}
	p.change.Request.Project = project
	p.change.UpdatesProject = !bytes.Equal(stored, encoded) // a project outline never equals the full project, so the node does the comparison
}

func isProjectTooLargeToStore(project []byte) bool {
	const limit = state.MaxProjectBytes - 1<<10 // encryption adds a few bytes
	if len(project) <= limit {
		return false
	}
	var packed bytes.Buffer
	zipper := gzip.NewWriter(&packed)
	_, _ = zipper.Write(project) // writing to a buffer cannot fail
	_ = zipper.Close()
	return packed.Len() > limit || len(project) > api.MaxRequest/2
}
