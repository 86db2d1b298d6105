package cli

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

// deployedProject is what the cluster knows of the Compose project that an operation deploys.
type deployedProject struct {
	fromCluster bool // true if the project's files are not on this machine, so that the files stored in the cluster are deployed
	last        *compose.Deployed
	mayDiffer   bool // true unless the project to deploy is known to equal the one that the cluster stores
}

// loadProject reads a Compose project, and completes it from its last deployment.
func (op *operation) loadProject(ctx context.Context, opts compose.Options) (*compose.Project, error) {
	opts.Services = op.options.services
	system := op.req.System
	if !op.project.fromCluster && op.givenSystem != nil && !op.givenSystem() {
		if name, known := compose.SystemOf(opts); known {
			system, opts.NamesSystem = name, true
		}
	}
	last, err := op.lastDeployment(ctx, system)
	if err != nil {
		return nil, op.preferProjectErrors(ctx, opts, err)
	}
	if op.project.last = nil; last.Model != "" {
		op.project.last, opts.Deployed = last, last
	}
	load := compose.Load
	if op.project.fromCluster {
		if last.Project == nil {
			return nil, noStoredProjectError(system, last.Model != "")
		}
		op.sayf("Using the Compose files and variables that the cluster keeps from generation %d.", last.Generation)
		load = compose.LoadStored
	}
	project := load(ctx, opts)
	project.Nodes = last.Nodes
	op.options.configureProject(project, op.rebuild)
	return project, nil
}

// preferProjectErrors returns the local Compose project's own errors if it has any, and otherwise err, which came from the cluster.
func (op *operation) preferProjectErrors(ctx context.Context, opts compose.Options, err error) error {
	if op.project.fromCluster {
		return err
	}
	project := compose.Load(ctx, opts)
	if m := project.Translate(nil); m.Diagnostics.HasErrors() {
		return op.modelError(&client.ModelError{Diagnostics: m.Failures(), Source: project.Source})
	}
	return err
}

// confirmJoinedNetworks asks before a deployment opens a project's networks to other projects. --yes is not enough, because a script that passes it
// may deploy unchanged files.
func (op *operation) confirmJoinedNetworks(ctx context.Context) error {
	m := op.compose.model
	if m == nil || len(m.JoinedNetworks) == 0 || op.options.forceRecreate {
		return nil
	}
	networks := oneLine(strings.Join(m.JoinedNetworks, ", "))
	if op.yes || op.cannotAsk() {
		return &api.Error{Code: api.CodeConflict, Message: "nothing was changed: other projects could reach this project's services through " + networks,
			Hint: "If that is right, run isonomia up --force-recreate once. Otherwise remove external and name from the network."}
	}
	return op.confirm(ctx, "Let other projects reach this project's services through "+networks+"?")
}

// lastDeployment returns the Compose project last deployed as the system, which has no Model if there is none. If the project's files are on this
// machine, it fetches only an outline at first, because the audit log records who has read the stored files and values.
func (op *operation) lastDeployment(ctx context.Context, system string) (last *compose.Deployed, err error) {
	req := api.ProjectRequest{System: system}
	last = &compose.Deployed{Secret: op.deployedSecrets(ctx, system)}
	if op.project.fromCluster {
		last.DeployedProject, err = op.client.Project(ctx, req)
	} else {
		last.DeployedProject, err = op.client.ProjectOutline(ctx, req)
		last.Whole = func() (*api.Project, error) {
			whole, err := op.client.Project(ctx, req)
			return whole.Project, err
		}
	}
	switch {
	case op.project.fromCluster && api.CodeOf(err) == api.CodeNotFound:
		return last, nil
	case err == nil && last.Translation == nil: // such a node would accept the model, and forget whether Traefik's labels apply
		return nil, &api.Error{Code: api.CodeConflict, Message: "the cluster runs an older version of Isonomia than this command, and cannot take its Compose projects",
			Hint: "Upgrade the nodes with isonomia node upgrade, or use the cluster's version of the command. isonomia members shows that version."}
	}
	op.req.MergedWith = new(last.Intent)
	return last, err
}

// deployedSecrets returns the function for compose.Deployed.Secret.
func (op *operation) deployedSecrets(ctx context.Context, system string) func(name string) (string, error) {
	return func(name string) (string, error) {
		secret, err := op.client.RevealSecret(ctx, api.SecretRequest{System: system, Name: name})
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
func (op *operation) addProjectToRequest() {
	m := op.compose.model
	op.req.Only = m.Selected
	if len(m.KeptBuilds) > 0 {
		op.sayf("Not building %s again. To rebuild, add --build.", strings.Join(m.KeptBuilds, ", "))
	}
	op.storeProject()
}

func (op *operation) storeProject() {
	project := op.compose.model.Stored()
	encoded, _ := json.Marshal(project)
	if isProjectTooLargeToStore(encoded) {
		op.notes = append(op.notes, fmt.Sprintf("the cluster does not keep this project's files, because they are larger than %d KB when compressed", state.MaxProjectBytes>>10))
		return
	}
	var stored []byte
	if op.project.last != nil {
		stored, _ = json.Marshal(op.project.last.Project)
	}
	op.req.Project = project
	op.project.mayDiffer = !bytes.Equal(stored, encoded) // a project outline never equals the full project, so the node does the comparison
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
