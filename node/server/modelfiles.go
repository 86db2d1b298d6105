package server

import (
	"fmt"
	"runtime/debug"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/config/limits"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// decodeModelFilesToUTF8 turns the files of a client's request into plain UTF-8, before a leader of any release reads or stores them.
func decodeModelFilesToUTF8(files map[string][]byte) error {
	for _, name := range state.SortedKeys(files) {
		isCode := config.IsModelFile(name) || config.IsVarsFile(name) || strings.HasSuffix(name, config.InventorySuffix) || name == config.GivenFile
		if !isCode && !textfile.IsUTF16(files[name]) {
			continue // leave data files alone, because the model's function file() returns UTF-8 files unchanged
		}
		text, err := textfile.Decode(files[name])
		if err != nil {
			return &api.Error{Code: api.CodeInvalidModel, Where: name, Message: fmt.Sprintf("read %q: %v", name, err)}
		}
		files[name] = text
	}
	return nil
}

func modelSizeBytes(files map[string][]byte) (size int) {
	for _, text := range files {
		size += len(text)
	}
	return size
}

// isSameModelFile reports whether a request's file equals the stored one, which an earlier release may have stored without converting it to UTF-8.
func isSameModelFile(stored, sent []byte) bool {
	if string(stored) == string(sent) {
		return true
	}
	text, err := textfile.Decode(stored)
	return err == nil && string(text) == string(sent)
}

// alwaysAllowedModelMemory is the memory that parsing a model may always take, so that a node short of memory still accepts a deploy that fixes it.
const alwaysAllowedModelMemory = 64 << 20

// checkModelFitsMemory refuses a new model for which the kernel might kill this agent. The limits of models allow texts that take
// gigabytes to parse, and many nodes have less.
func checkModelFitsMemory(files map[string][]byte, available func() int64) error {
	if modelSizeBytes(files) > config.MaxSourceBytes {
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
