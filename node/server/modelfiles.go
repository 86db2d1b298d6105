package server

import (
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// decodeFiles turns the files of a client's request into plain UTF-8, before a leader of any release reads or stores them.
func decodeFiles(files map[string][]byte) error {
	for _, name := range state.SortedKeys(files) {
		isCode := config.IsModelFile(name) || config.IsVarsFile(name) || strings.HasSuffix(name, config.InventorySuffix) || name == config.GivenFile
		if !isCode && !textfile.IsWide(files[name]) {
			continue // the model's function file() returns UTF-8 files unchanged
		}
		text, err := textfile.Decode(files[name])
		if err == nil && strings.HasSuffix(name, ".json") {
			err = textfile.CheckUTF8(text)
		}
		if err != nil {
			return &api.Error{Code: api.CodeInvalidModel, Where: name, Message: fmt.Sprintf("read %q: %v", name, err)}
		}
		files[name] = text
	}
	return nil
}

// modelSize returns the bytes of all files of a model.
func modelSize(files map[string][]byte) (size int) {
	for _, text := range files {
		size += len(text)
	}
	return size
}

// sameFile reports whether a file of a request is the stored one, which an earlier release may have stored as it was saved.
func sameFile(stored, sent []byte) bool {
	if string(stored) == string(sent) {
		return true
	}
	text, err := textfile.Decode(stored)
	return err == nil && string(text) == string(sent)
}
