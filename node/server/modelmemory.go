package server

import (
	"fmt"
	"runtime/debug"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/config/limits"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// alwaysAllowedModelMemory is the memory that parsing a model may always take, so that a node short of memory still accepts a deploy that fixes it.
const alwaysAllowedModelMemory = 64 << 20

// checkModelFitsMemory refuses a new model for which the kernel might kill this agent. The limits of models allow texts that take
// gigabytes to parse, and many nodes have less.
func checkModelFitsMemory(files map[string][]byte, available func() int64) error {
	if modelSize(files) > config.MaxSourceBytes {
		return nil // the parser refuses an oversized model without reading it
	}
	var need int64
	for _, text := range files {
		need += limits.Memory(text)
	}
	if need <= alwaysAllowedModelMemory || need <= available() {
		return nil
	}
	debug.FreeOSMemory() // free the garbage from planning, so that it does not count against the deploy
	if have := available(); need > have {
		return &api.Error{Code: api.CodeFailed,
			Message: fmt.Sprintf("reading this model may take %d MiB of memory, and the node or its leader has %d MiB available", need>>20, have>>20),
			Hint:    "Move large data from the model into packages, or split the model into several systems."}
	}
	return nil
}
