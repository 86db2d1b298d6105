package cli

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/isonomia-mesh/isonomia/cli/pack"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client"
)

// pulledImages are the images that pull has fetched for a system, and that no deployment has used yet. They are a file in this
// machine's cache.
type pulledImages struct {
	file      string
	byService map[string]pulledImage
	running   map[string]api.ServiceImage // by service
}

// pulledDir has a file for each cluster in which the system has pulled images.
func (op *operation) pulledDir() string {
	return filepath.Join(pack.CacheDir(op.getenv), "pulled", op.req.System)
}

// openPulledImages leaves out the images of services that have got another one since.
func (op *operation) openPulledImages(ctx context.Context) (*pulledImages, error) {
	status, err := op.client.Status(ctx, op.req.System, false)
	if err != nil {
		return nil, err
	}
	rows, err := op.client.Images(ctx, op.req.System)
	if err != nil {
		return nil, err
	}
	p := &pulledImages{file: filepath.Join(op.pulledDir(), fmt.Sprintf("%.8x.json", sha256.Sum256([]byte(status.Cluster)))),
		running: map[string]api.ServiceImage{}}
	for _, row := range rows {
		p.running[row.Service] = row
	}
	if raw, err := os.ReadFile(p.file); err != nil || json.Unmarshal(raw, &p.byService) != nil || p.byService == nil {
		p.byService = map[string]pulledImage{} // it is only a cache
	}
	maps.DeleteFunc(p.byService, func(service string, pulled pulledImage) bool {
		running, runs := p.running[service]
		return runs && running.Package != pulled.Replaces
	})
	return p, nil
}

func (p *pulledImages) save() error {
	maps.DeleteFunc(p.byService, func(_ string, pulled pulledImage) bool { return !pulled.Changed })
	if len(p.byService) == 0 {
		err := os.RemoveAll(p.file)
		_ = os.Remove(filepath.Dir(p.file)) // fails if another cluster has a file there
		return err
	}
	if err := os.MkdirAll(filepath.Dir(p.file), 0o700); err != nil {
		return err
	}
	raw, _ := json.Marshal(p.byService) // plain data always encodes
	return durable.WriteFile(p.file, raw, 0o600)
}

// usePulledImages has the services that would keep their images take the pulled ones instead.
func (op *operation) usePulledImages(ctx context.Context, m *client.Model) (err error) {
	if _, err := os.Stat(op.pulledDir()); err != nil || !op.project.keepsProjects && !op.options.isUp {
		return nil
	}
	if op.pulled, err = op.openPulledImages(ctx); err != nil {
		return err
	}
	m.PulledImages = map[string]string{}
	for _, svc := range m.Config.Services {
		pulled, has := op.pulled.byService[svc.Name]
		isSameName := func(pkg config.Package) bool { return m.Config.Redact(pkg.Location) == pulled.Name }
		isNewName := op.options.isUp && op.options.pull == pullByPolicy && op.pulled.running[svc.Name].Name != pulled.Name
		if has && (m.KeepImages[svc.Name] > 0 || isNewName) && slices.ContainsFunc(svc.Packages, isSameName) {
			m.PulledImages[svc.Name] = pulled.Digest
		}
	}
	return nil
}

// forgetPulledImages drops those that the accepted deployment has used. If it is rolled back, the next up keeps the image that
// runs again.
func (op *operation) forgetPulledImages() {
	if op.pulled == nil {
		return
	}
	maps.DeleteFunc(op.pulled.byService, func(service string, pulled pulledImage) bool {
		for key, id := range op.req.Packages {
			if name, _ := config.SplitPackageKey(key); name == service && id != pulled.Replaces {
				return true
			}
		}
		return false
	})
	if err := op.pulled.save(); err != nil {
		op.warn("could not update the list of pulled images, so the next deployment may use them again: " + err.Error())
	}
}
