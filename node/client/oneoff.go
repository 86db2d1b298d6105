package client

import (
	"context"
	"maps"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

// OneOff is a prepared command in a service of a Compose project, as docker compose run starts it.
type OneOff struct {
	// Surroundings starts the service's dependencies and makes its volumes. It must have been carried out before Client.BeginOneOff, unless it is nil.
	Surroundings *Change
	// NoSnapshot is as in api.BeginOneOffRequest.
	NoSnapshot bool

	prepared *preparation
	model    api.OneOffModel
	secrets  map[string]string
	image    api.ImageVersion
	whole    *compose.Model
}

// PrepareOneOff reads the Compose project in dir, and uploads what Prepare would for the service. It does not change that service.
func (c *Client) PrepareOneOff(ctx context.Context, dir string, opts DeployOptions, container compose.OneOff) (*OneOff, error) {
	opts.LikeUp, opts.StartStopped, opts.KeepRunning = true, true, true
	opts.Services, opts.Compose.OneOff = []string{container.Service}, &container
	ch, err := c.Prepare(ctx, dir, opts)
	if err != nil {
		return nil, err
	}
	o, merge := &OneOff{prepared: ch.prepared}, ch.Merge
	o.separate()
	ch.Merge = func(ctx context.Context) error {
		err := merge(ctx)
		if err == nil {
			o.separate()
		}
		if err == nil && o.Surroundings == nil { // the prepared change would now deploy the service itself
			err = &api.Error{Code: api.CodeConflict, Message: "somebody else has deployed the project meanwhile", Hint: "Run the command again."}
		}
		return err
	}
	return o, nil
}

// separate takes the service out of the prepared deployment.
func (o *OneOff) separate() {
	p := o.prepared
	ch, req, whole := p.change, &p.change.Request, p.model.Compose
	o.model = api.OneOffModel{Service: compose.ServiceName(p.Services[0]), Text: req.Files[compose.ModelFile], Packages: req.Packages}
	o.secrets, o.Surroundings, o.whole = ch.Secrets, nil, whole
	for key, version := range req.Images {
		if service, _ := config.SplitPackageKey(key); service == o.model.Service {
			o.image = version
		}
	}
	around := whole.Surroundings
	if around == nil {
		return
	}
	o.Surroundings, p.model.Compose, p.model.Config = ch, around, around.Config
	req.Files[compose.ModelFile], req.Packages = around.Complete(req.Packages)
	maps.DeleteFunc(req.Images, func(key string, _ api.ImageVersion) bool { return req.Packages[key] != o.model.Packages[key] })
	req.Labels, req.Translation, req.VolumeNames, req.Only, req.OneOff = around.Source.Labels, &around.Translation, around.DockerVolumeNames(), around.Selected, &o.model
	ch.Secrets = around.Secrets
	p.storeProject()
	ch.UpdatesProject = false // a command that changes no service leaves the stored files alone
}

// BeginOneOff has the cluster prepare the container, and returns the ID for api.Client.RunOneOff.
func (c *Client) BeginOneOff(ctx context.Context, o *OneOff, where api.ExecRequest) (api.OneOff, error) {
	p := o.prepared
	req := api.BeginOneOffRequest{System: p.change.Request.System, OneOffModel: o.model, Node: where.Node, Index: where.Index, Secrets: map[string][]byte{}, DryRun: p.DryRun,
		NoSnapshot: o.NoSnapshot}
	values := &Change{Request: api.PlanRequest{System: req.System}, Secrets: o.secrets, prepared: p}
	differences, err := c.compareWithCluster(ctx, values)
	if err != nil {
		return api.OneOff{}, err
	}
	differing, err := values.withoutOutdatedSecrets(differences)
	if err != nil {
		return api.OneOff{}, err
	}
	for _, name := range differing {
		req.Secrets[name] = []byte(o.secrets[name])
	}
	begun, err := c.API.BeginOneOff(ctx, req)
	if err == nil && !p.DryRun {
		o.rememberImage(ctx)
	}
	return begun, err
}

// rememberImage makes the next up deploy the image that the command has used, as under Docker, even if its tag moves or the service has an image.
func (o *OneOff) rememberImage(ctx context.Context) {
	p, built := o.prepared, o.whole.NewlyBuiltTag(o.model.Service)
	if built == "" && (o.image.Name == "" || o.hasDeployedImage()) {
		return
	}
	pending, err := p.loadUndeployedPulls(ctx)
	if err == nil {
		if built != "" {
			pending.addBuild(o.whole, built, newProposalID())
		} else {
			pending.add(o.model.Service, o.image)
		}
		err = pending.save()
	}
	if err != nil {
		p.warn("could not record the image for the next isonomia up, which may keep the deployed one: " + err.Error())
	}
}

func (o *OneOff) hasDeployedImage() bool {
	last := o.prepared.last
	for key, id := range o.model.Packages {
		if service, _ := config.SplitPackageKey(key); service == o.model.Service && (last == nil || last.Down || last.Packages[key] != id) {
			return false
		}
	}
	return true
}
