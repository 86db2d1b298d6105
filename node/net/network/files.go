package network

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"sync"

	"github.com/isonomia-mesh/isonomia/node/net/proxy"
)

// proxyFiles writes the proxy's configuration files. Each file has only one writer.
type proxyFiles struct {
	home        proxy.Home
	credentials []byte

	mu       sync.Mutex
	prepared bool
}

func newProxyFiles(home proxy.Home, credentials []byte) *proxyFiles {
	return &proxyFiles{home: home, credentials: credentials}
}

// writeAndSendToProxy replaces a configuration file, and sends its content to the running proxies even if writing to the disk fails.
func (f *proxyFiles) writeAndSendToProxy(ctx context.Context, name proxy.File, value any) error {
	content, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return errors.Join(f.prepareDirectory(), f.write(name, content), f.home.Load(ctx, name, content))
}

func (f *proxyFiles) prepareDirectory() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.prepared {
		return nil
	}
	err := errors.Join(f.home.Prepare(), f.write(proxy.FileIdentity, f.credentials))
	f.prepared = err == nil
	return err
}

func (f *proxyFiles) write(name proxy.File, content []byte) error {
	if have, err := f.home.Read(name); err == nil && bytes.Equal(have, content) {
		return nil
	}
	return f.home.Write(name, content)
}
