package client

import (
	"context"
	"os"
	"time"

	"github.com/isonomia-mesh/isonomia/cli/source"
	"github.com/isonomia-mesh/isonomia/internal/ignore"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Value sets a variable of a model by Name and Value, or several from a File *.vars.hcl.
type Value = config.Argument

// LoadOptions configure Load.
type LoadOptions struct {
	Values []Value // the last one wins
	// Inventories are JSON files with attributes of nodes, or programs that print one.
	Inventories []string
	// Getenv reads the values of variables from the environment. The default is os.Getenv.
	Getenv func(name string) string
}

// Model is a model that Load has read and checked.
type Model struct {
	Dir         string
	Source      state.Source // the files that go to the cluster
	Config      *config.Model
	Diagnostics config.Diagnostics // the parser's warnings
	// Warnings are about files that would be sent, or left out, probably by mistake.
	Warnings []string
	// Skip, if set, leaves more entries out of the package in a directory.
	Skip func(dir, rel string, isDir bool) bool
	// Inspect, if set, gets what each service's image declares. Upload then does not warn of it.
	Inspect func(service string, declared image.Config)
	// KeepImages says, by service, how long after a look-up the tag of its deployed image is not looked up again. The longest
	// Duration means for ever.
	KeepImages map[string]time.Duration
	// PulledImages has, by service, the digest of the image to deploy in place of the deployed one or the one that its tag names.
	PulledImages map[string]string
	// NeverPull makes it an error if the system lacks an image. AlwaysPull makes it an error if a registry is down.
	NeverPull, AlwaysPull bool
	// KeepPackages has, by service, the deployed packages that it keeps. Nothing is read or sent for such a service. The inner keys
	// are those of api.PlanRequest.Packages.
	KeepPackages map[string]map[string]string

	ignored map[string]ignore.Rules // by directory
}

// Load reads and checks the model in dir. It needs no cluster. Mistakes in the model's text are a *ModelError.
func Load(ctx context.Context, dir string, opts LoadOptions) (*Model, error) {
	if opts.Getenv == nil {
		opts.Getenv = os.Getenv
	}
	src, err := source.Read(dir)
	if err != nil {
		return nil, err
	}
	if err := source.AddInventories(ctx, opts.Inventories, src); err != nil {
		return nil, err
	}
	if err := source.AddValues(src, opts.Values, opts.Getenv); err != nil {
		return nil, err
	}
	m := &Model{Dir: dir, Source: src}
	if m.Config, m.Diagnostics = config.Parse(src, source.Known(dir, src)); m.Diagnostics.HasErrors() {
		return nil, &ModelError{Diagnostics: m.Diagnostics, Source: src}
	}
	if m.ignored, m.Warnings, err = ignoreRules(dir, m.Config); err != nil {
		return nil, err
	}
	return m, nil
}
