package cli

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/cli/internal/compose"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// deployedProject is what the cluster knows of the Compose project that an operation deploys.
type deployedProject struct {
	fromCluster   bool // true if the project's files are not on this machine, so that the files stored in the cluster are deployed
	keepsProjects bool // whether the cluster stores Compose projects; see api.ImageReply
	last          *compose.Deployed
	mayDiffer     bool // true unless the project to deploy is known to equal the one that the cluster stores
}

// loadProject reads a Compose project, and completes it from its last deployment.
func (op *operation) loadProject(ctx context.Context, opts compose.Options) (*compose.Project, error) {
	opts.Services = op.options.services
	var project *compose.Project
	system := op.req.System
	if !op.project.fromCluster {
		project = compose.Load(ctx, opts)
		if name, known := project.System(); known && op.givenSystem != nil && !op.givenSystem() {
			system, opts.NamesSystem = name, true
		}
	}
	has, err := op.queryClusterSupport(ctx, system)
	if err != nil {
		return nil, op.preferProjectErrors(project, err)
	}
	if err := op.checkClusterSupport(has); err != nil {
		return nil, err
	}
	if op.project.keepsProjects = has.KeepsProjects; has.KeepsProjects {
		if op.project.last, err = op.lastDeployment(ctx, system); err != nil {
			return nil, op.preferProjectErrors(project, err)
		}
	}
	switch opts.Deployed = op.project.last; {
	case op.project.fromCluster && (opts.Deployed == nil || opts.Deployed.Project == nil):
		return nil, noStoredProjectError(system, opts.Deployed != nil)
	case op.project.fromCluster:
		op.sayf("Using the Compose files and variables that the cluster keeps from generation %d.", opts.Deployed.Generation)
		project = compose.LoadStored(ctx, opts)
	case opts.Deployed != nil:
		project = compose.Load(ctx, opts)
	}
	// A deployed project keeps its earlier translation of ports, networks and files, until the user asks for a new one.
	project.FirstTranslation = has.Translation != api.CurrentTranslation && !op.compose.retranslate
	project.Nodes, project.Retranslates = has.Nodes, op.compose.retranslate
	project.Imports = !project.FirstTranslation
	project.SecondCopy = has.SecondCopy
	isNew := has.Sidecars && opts.Deployed == nil
	project.IgnoresTraefik = !isNew && (opts.Deployed == nil || !opts.Deployed.HasTraefikMark())
	project.MayBeDeployed = !has.KeepsProjects
	project.WritableFiles = has.Sidecars
	op.options.configureProject(project, op.rebuild)
	project.StartIfUnready = has.Sidecars
	return project, nil
}

// preferProjectErrors returns the Compose project's own errors if it has any, and otherwise err, which came from the cluster.
func (op *operation) preferProjectErrors(project *compose.Project, err error) error {
	if project == nil {
		return err
	}
	project.Imports = true // with Imports set, the translation does not walk directories that contain data
	if project.Translate(nil).Config != nil {
		return err
	}
	op.compose.project = project
	_, err = op.translateProject(nil)
	return err
}

// queryClusterSupport asks which features the cluster supports for a system. A node that is too old for this request supports none.
func (op *operation) queryClusterSupport(ctx context.Context, system string) (api.ImageReply, error) {
	has, err := op.client.FindImage(ctx, api.ImageRequest{System: system})
	if api.CodeOf(err) == api.CodeNotFound {
		return has, nil
	}
	return has, err
}

func (op *operation) checkClusterSupport(has api.ImageReply) error {
	lacking := ""
	switch {
	case has.Translation == "" && op.compose.retranslate:
		lacking = "--retranslate"
	case !has.KeepsProjects:
		lacking = op.options.featureNeedingUpgrade()
	}
	if lacking == "" {
		return nil
	}
	return &api.Error{Code: api.CodeConflict, Message: "not all nodes support " + lacking + " yet", Hint: "Upgrade the nodes. isonomia members shows the version of each node."}
}

// lastDeployment returns the Compose project last deployed as the system, or nil. If the project's files are on this machine, it fetches only an
// outline at first, because the audit log records who has read the stored files and values.
func (op *operation) lastDeployment(ctx context.Context, system string) (last *compose.Deployed, err error) {
	req := api.ProjectRequest{System: system}
	last = &compose.Deployed{Secret: op.deployedSecrets(ctx, system)}
	if !op.project.fromCluster {
		last.DeployedProject, err = op.client.ProjectOutline(ctx, req)
	}
	if op.project.fromCluster || api.CodeOf(err) == api.CodeNotFound { // a node of an earlier release cannot return a project outline, so fetch the whole project
		last.DeployedProject, err = op.client.Project(ctx, req)
	} else {
		last.Whole = func() (*api.Project, error) {
			whole, err := op.client.Project(ctx, req)
			return whole.Project, err
		}
	}
	if err == nil && (last.Intent > 0 || last.Model == "") { // during an upgrade, the leader may not name the deployment yet
		op.req.MergedWith = new(last.Intent)
	}
	if api.CodeOf(err) == api.CodeNotFound || err == nil && last.Model == "" {
		return nil, nil
	}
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
	if op.project.keepsProjects {
		op.storeProject()
	}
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
