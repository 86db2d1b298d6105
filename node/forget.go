package node

import (
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/node/disk"
)

// ForgetSecrets removes the secrets that the agent of a data directory has left in memory. Its services must have ended.
func ForgetSecrets(dir string) error {
	memory, err := (&disk.Memory{Data: dir}).Find()
	if err != nil {
		return nil // the agent had no place for them either
	}
	return durable.RemoveAll(memory)
}
