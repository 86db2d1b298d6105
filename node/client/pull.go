package client

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
	"github.com/isonomia-mesh/isonomia/node/client/pack"
)

// PullOptions configure Client.PullImages.
type PullOptions struct {
	IncludeDeps    bool // also pull the images of the named services' dependencies
	IgnoreFailures bool // report an image that cannot be pulled to Progress.Warning, and go on
	OnlyMissing    bool // skip the services that run, or have pulled, an image of that name
}

// PulledImage is the result of Client.PullImages for one service.
type PulledImage struct {
	api.ImageVersion
	Service string `json:"service"`
	// Replaces is the package that the service ran at the time of the pull, or "" if it was not deployed. If somebody deploys another image in the
	// meantime, the next up ignores this pull.
	Replaces string `json:"replaces,omitempty"`
	Changed  bool   `json:"changed"` // the pulled image differs from the one that the service runs
	// Build identifies the local build of an image that was built instead of pulled. Name is then its tag in the builder.
	Build string `json:"build,omitempty"`
	// Running is the image that the service runs, if it is deployed.
	Running api.ServiceImage `json:"-"`
}

// PullImages uploads the newest images of the project in dir, and restarts nothing. The next deployment from this machine that would keep the deployed
// images uses them instead.
func (c *Client) PullImages(ctx context.Context, dir string, project DeployOptions, o PullOptions) ([]PulledImage, error) {
	project.LikeUp, project.Pull, project.RemoveOrphans = true, PullAlways, true
	project.Compose.KeepVariables = true // a pull deploys no variable
	p := c.newPreparation(dir, project)
	if err := p.load(ctx); err != nil {
		return nil, err
	}
	pending, err := p.loadUndeployedPulls(ctx)
	if err != nil {
		return nil, err
	}
	var results []PulledImage
	var failed error
	for _, svc := range p.servicesToPull(p.model, o) {
		if name := p.model.Config.Redact(svc.Packages[0].Location); o.OnlyMissing && (pending.running[svc.Name].Name == name || pending.byService[svc.Name].Name == name) {
			continue
		}
		version, err := p.pullServiceImage(ctx, svc)
		if err != nil && (!o.IgnoreFailures || ctx.Err() != nil) {
			failed = err
			break
		}
		if err != nil {
			p.warn(asAPIError(err).Message)
			continue
		}
		results = append(results, pending.add(svc.Name, version))
	}
	if err := pending.save(); err != nil {
		return nil, fmt.Errorf("save the list of pulled images: %w", err)
	}
	return results, failed
}

// servicesToPull returns the selected services, plus all others that use the same images, because in Docker a pull updates a tag for all of them.
func (p *preparation) servicesToPull(m *Model, o PullOptions) (chosen []*config.Service) {
	nameOf := func(svc *config.Service) string {
		if len(svc.Packages) == 0 || !svc.Packages[0].Registry {
			return ""
		}
		return svc.Packages[0].Location
	}
	wanted := map[string]bool{}
	for _, svc := range m.Config.Services {
		isDependency := o.IncludeDeps && m.KeepPackages[svc.Name] == nil
		wanted[nameOf(svc)] = wanted[nameOf(svc)] || p.isServiceSelected(svc.Name) || isDependency
	}
	var others []*config.Service // services that the user did not name are pulled last, so that an error names a requested service
	for _, svc := range m.Config.Services {
		switch name := nameOf(svc); {
		case name == "" || !wanted[name]:
		case p.isServiceSelected(svc.Name):
			chosen = append(chosen, svc)
		default:
			others = append(others, svc)
		}
	}
	return append(chosen, others...)
}

// pullServiceImage fetches one service's image from its registry, and uploads it to the cluster.
func (p *preparation) pullServiceImage(ctx context.Context, svc *config.Service) (api.ImageVersion, error) {
	only := *p.model.Config
	only.Services = []*config.Service{svc}
	ch, err := p.uploadModel(ctx, &Model{Config: &only, Inspect: func(string, image.Config) {}, AlwaysPull: true})
	if err != nil {
		return api.ImageVersion{}, err
	}
	return ch.Request.Images[state.SortedKeys(ch.Request.Images)[0]], nil
}

// undeployedPulls records, in a file in the local cache, the images that were pulled or built for a system and are not deployed yet.
type undeployedPulls struct {
	file      string
	byService map[string]PulledImage
	running   map[string]api.ServiceImage // the currently deployed images, by service
}

// undeployedPullsDir returns the cache directory for the system's pulled images, which has one file per cluster.
func (p *preparation) undeployedPullsDir() string {
	return filepath.Join(cmp.Or(p.CacheDir, pack.CacheDir(p.Getenv)), "pulled", p.change.Request.System)
}

// loadUndeployedPulls reads the system's pulled images from the cache, dropping those whose service has been given another image since.
func (p *preparation) loadUndeployedPulls(ctx context.Context) (*undeployedPulls, error) {
	status, err := p.API.Status(ctx, p.change.Request.System, false)
	if err != nil {
		return nil, err
	}
	rows, err := p.API.Images(ctx, p.change.Request.System)
	if err != nil {
		return nil, err
	}
	pulls := &undeployedPulls{file: filepath.Join(p.undeployedPullsDir(), fmt.Sprintf("%.8x.json", sha256.Sum256([]byte(status.Cluster)))),
		running: map[string]api.ServiceImage{}}
	for _, row := range rows {
		pulls.running[row.Service] = row
	}
	if raw, err := os.ReadFile(pulls.file); err != nil || json.Unmarshal(raw, &pulls.byService) != nil || pulls.byService == nil {
		pulls.byService = map[string]PulledImage{} // the file is only a cache, so start empty on any error
	}
	maps.DeleteFunc(pulls.byService, func(service string, pulled PulledImage) bool {
		running, runs := pulls.running[service]
		return runs && running.Package != pulled.Replaces
	})
	return pulls, nil
}

func (p *undeployedPulls) add(service string, version api.ImageVersion) PulledImage {
	running := p.running[service]
	p.byService[service] = PulledImage{ImageVersion: version, Service: service, Running: running, Replaces: running.Package, Changed: version.Digest != running.Digest}
	return p.byService[service]
}

// find returns the pulled image that waits for a service under a name. As in Docker, a service that is new to the name gets what was pulled for another.
func (p *undeployedPulls) find(service, name string) (PulledImage, bool) {
	candidates := []string{service}
	if p.running[service].Name != name {
		candidates = append(candidates, state.SortedKeys(p.byService)...)
	}
	for _, candidate := range candidates {
		if pulled, has := p.byService[candidate]; has && pulled.Build == "" && pulled.Name == name {
			return pulled, true
		}
	}
	return PulledImage{}, false
}

// addBuild records a built image for all services that use its tag.
func (p *undeployedPulls) addBuild(m *compose.Model, tag, id string) {
	for _, service := range m.ServicesWithBuiltTag(tag) {
		p.byService[service] = PulledImage{Name: tag, Service: service, Replaces: p.running[service].Package, Changed: true, Build: id}
	}
}

// builtImages returns the images that wait in the local builder for the next deployment of a system, by service.
func (p *preparation) builtImages(ctx context.Context, system string) (map[string]compose.Prebuilt, error) {
	p.change.Request.System = system
	if _, err := os.Stat(p.undeployedPullsDir()); err != nil || p.FromCluster {
		return nil, nil
	}
	pending, err := p.loadUndeployedPulls(ctx)
	if err != nil {
		return nil, err
	}
	all := map[string]compose.Prebuilt{}
	for service, image := range pending.byService {
		if image.Build != "" {
			all[service] = compose.Prebuilt{Tag: image.Name, ID: image.Build}
		}
	}
	return all, nil
}

func (p *undeployedPulls) save() error {
	maps.DeleteFunc(p.byService, func(_ string, pulled PulledImage) bool { return !pulled.Changed })
	if len(p.byService) == 0 {
		err := os.RemoveAll(p.file)
		_ = os.Remove(filepath.Dir(p.file)) // fails harmlessly if the directory has another cluster's file
		return err
	}
	if err := os.MkdirAll(filepath.Dir(p.file), 0o700); err != nil {
		return err
	}
	raw, _ := json.Marshal(p.byService) // marshalling these plain structs cannot fail
	return durable.WriteFile(p.file, raw, 0o600)
}

// usePulledImages makes services that would keep their deployed image use the image from an earlier pull instead.
func (p *preparation) usePulledImages(ctx context.Context, m *Model) (err error) {
	pullsForOthers := m.AlwaysPull && m.Compose != nil && len(m.Compose.Selected) > 0 // see forgetPulledImages
	if _, err := os.Stat(p.undeployedPullsDir()); err != nil && !pullsForOthers || m.Compose == nil && !p.LikeUp {
		return nil
	}
	if p.pulled, err = p.loadUndeployedPulls(ctx); err != nil {
		return err
	}
	m.PulledImages = map[string]string{}
	for _, svc := range m.Config.Services {
		for _, pkg := range svc.Packages {
			pulled, has := p.pulled.find(svc.Name, m.Config.Redact(pkg.Location))
			isNewName := p.LikeUp && p.Pull == PullByPolicy && p.pulled.running[svc.Name].Name != pulled.Name
			if has && (m.KeepImages[svc.Name] > 0 || isNewName) {
				m.PulledImages[svc.Name] = pulled.Digest
			}
		}
	}
	return nil
}

// forgetPulledImages drops the pulled images that the accepted deployment uses. So after a rollback, the next up keeps the restored image.
// As in Docker, a tag that --pull always has looked up now stands for that image also in the services that were left out.
func (p *preparation) forgetPulledImages() {
	if p.pulled == nil {
		return
	}
	maps.DeleteFunc(p.pulled.byService, func(service string, pulled PulledImage) bool {
		isBuildUsed := pulled.Build != "" && p.model.Compose != nil && p.model.Compose.KeptPackages[service] == nil // it may equal the deployed image
		for key, id := range p.change.Request.Packages {
			if name, _ := config.SplitPackageKey(key); name == service && (id != pulled.Replaces || isBuildUsed) {
				return true
			}
		}
		return false
	})
	for _, version := range p.change.Request.Images {
		for service, running := range p.pulled.running {
			isLeftOut := p.model.Compose != nil && p.model.Compose.KeptPackages[service] != nil
			if p.Pull == PullAlways && isLeftOut && version.Name != "" && running.Name == version.Name {
				p.pulled.add(service, version)
			}
		}
	}
	if err := p.pulled.save(); err != nil {
		p.warn("could not update the list of pulled images, so the next deployment may use them again: " + err.Error())
	}
}
