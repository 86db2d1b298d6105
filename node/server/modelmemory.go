package server

import (
	"fmt"
	"runtime/debug"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/config/limits"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// unquestionedMemory is what a model may always take: a node that is short of memory must still accept its remedy.
const unquestionedMemory = 64 << 20

// checkMemory refuses a new model for which the kernel might kill this agent. The limits of models allow texts that take
// gigabytes to parse, and many nodes have less.
func checkMemory(files map[string][]byte, available func() int64) error {
	if modelSize(files) > config.MaxSourceBytes {
		return nil // the parser refuses it unread
	}
	var need int64
	for _, text := range files {
		need += limits.Memory(text)
	}
	if need <= unquestionedMemory || need <= available() {
		return nil
	}
	debug.FreeOSMemory() // the garbage of the plan must not count against its deploy
	if have := available(); need > have {
		return &api.Error{Code: api.CodeFailed,
			Message: fmt.Sprintf("reading this model may take %d MiB of memory, and the node or its leader has %d MiB available", need>>20, have>>20),
			Hint:    "Move large data from the model into packages, or split the model into several systems."}
	}
	return nil
}
