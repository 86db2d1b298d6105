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

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client"
	"github.com/isonomia-mesh/isonomia/node/client/pack"
)

// undeployedPulls records, in a file in the local cache, the images that pull has fetched for a system and that are not deployed yet.
type undeployedPulls struct {
	file      string
	byService map[string]pulledImage
	running   map[string]api.ServiceImage // the currently deployed images, by service
}

// undeployedPullsDir returns the cache directory for the system's pulled images, which has one file per cluster.
func (op *operation) undeployedPullsDir() string {
	return filepath.Join(pack.CacheDir(op.getenv), "pulled", op.req.System)
}

// loadUndeployedPulls reads the system's pulled images from the cache, dropping those whose service has been given another image since.
func (op *operation) loadUndeployedPulls(ctx context.Context) (*undeployedPulls, error) {
	status, err := op.client.Status(ctx, op.req.System, false)
	if err != nil {
		return nil, err
	}
	rows, err := op.client.Images(ctx, op.req.System)
	if err != nil {
		return nil, err
	}
	p := &undeployedPulls{file: filepath.Join(op.undeployedPullsDir(), fmt.Sprintf("%.8x.json", sha256.Sum256([]byte(status.Cluster)))),
		running: map[string]api.ServiceImage{}}
	for _, row := range rows {
		p.running[row.Service] = row
	}
	if raw, err := os.ReadFile(p.file); err != nil || json.Unmarshal(raw, &p.byService) != nil || p.byService == nil {
		p.byService = map[string]pulledImage{} // the file is only a cache, so start empty on any error
	}
	maps.DeleteFunc(p.byService, func(service string, pulled pulledImage) bool {
		running, runs := p.running[service]
		return runs && running.Package != pulled.Replaces
	})
	return p, nil
}

func (p *undeployedPulls) save() error {
	maps.DeleteFunc(p.byService, func(_ string, pulled pulledImage) bool { return !pulled.Changed })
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
func (op *operation) usePulledImages(ctx context.Context, m *client.Model) (err error) {
	if _, err := os.Stat(op.undeployedPullsDir()); err != nil || op.compose.model == nil && !op.options.isUp {
		return nil
	}
	if op.pulled, err = op.loadUndeployedPulls(ctx); err != nil {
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

// forgetPulledImages drops the pulled images that the accepted deployment uses. So after a rollback, the next up keeps the restored image.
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
