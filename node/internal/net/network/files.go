package network

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"sync"

	"github.com/isonomia-mesh/isonomia/node/internal/net/proxy"
)

// files writes those of the proxy. Each has one writer.
type files struct {
	home        proxy.Home
	credentials []byte

	mu       sync.Mutex
	prepared bool
}

func newFiles(home proxy.Home, credentials []byte) *files {
	return &files{home: home, credentials: credentials}
}

// publish replaces a file, and has the running proxies load it even if the disk refuses it.
func (f *files) publish(ctx context.Context, name proxy.File, value any) error {
	content, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return errors.Join(f.prepare(), f.write(name, content), f.home.Load(ctx, name, content))
}

func (f *files) prepare() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.prepared {
		return nil
	}
	err := errors.Join(f.home.Prepare(), f.write(proxy.FileIdentity, f.credentials))
	f.prepared = err == nil
	return err
}

func (f *files) write(name proxy.File, content []byte) error {
	if have, err := f.home.Read(name); err == nil && bytes.Equal(have, content) {
		return nil
	}
	return f.home.Write(name, content)
}
