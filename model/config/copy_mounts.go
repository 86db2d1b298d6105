package config

import (
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/zclconf/go-cty/cty"

	"github.com/isonomia-mesh/isonomia/model/config/syntax"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// CopyMounts returns the files of the model to, in which services have the mounts of the model from at some paths. paths has those by service. added
// names the volumes that these mounts need. Files in JSON and paths that are computed stay as they are, so the caller must check the result.
func CopyMounts(toFiles map[string][]byte, to *Model, fromFiles map[string][]byte, from *Model, paths map[string][]string) (files map[string][]byte, added []string) {
	target, source := editable(toFiles), editable(fromFiles)
	hostMounts := map[string][]rights.Mount{}
	for _, s := range to.Services {
		if s.Run != nil {
			hostMounts[s.Name] = rights.Mounts(s.Run.Launch)
		}
	}
	for _, name := range state.SortedKeys(paths) {
		file, block := target.service(name)
		_, original := source.service(name)
		if block == nil || original == nil {
			continue
		}
		isCopied := func(at string) bool { return slices.Contains(paths[name], at) }
		for _, b := range block.Body().Blocks() {
			if isCopied(mountPathOf(b)) {
				block.Body().RemoveBlock(b)
			}
		}
		for _, b := range original.Body().Blocks() {
			if isCopied(mountPathOf(b)) {
				block.Body().AppendUnstructuredTokens(b.BuildTokens(nil))
			}
		}
		kept := slices.DeleteFunc(slices.Clone(hostMounts[name]), func(m rights.Mount) bool { return isCopied(m.At) })
		copied := slices.DeleteFunc(rights.Mounts(from.Service(name).Run.Launch), func(m rights.Mount) bool { return !isCopied(m.At) })
		if len(kept) < len(hostMounts[name]) || len(copied) > 0 {
			hostMounts[name] = append(kept, copied...)
			setHostMounts(block, original, hostMounts[name])
		}
		for _, v := range from.Services {
			isMounted := slices.ContainsFunc(from.Service(name).Binds(), func(b state.Bind) bool { return b.Shared == v.Name && isCopied(b.At) }) ||
				slices.ContainsFunc(copied, func(m rights.Mount) bool { return m.From == v.HostPath && !m.ReadOnly })
			if _, declared := source.service(v.Name); isMounted && declared != nil && !slices.Contains(added, v.Name) {
				if added = append(added, v.Name); to.Service(v.Name) == nil {
					file.Body().AppendNewline()
					file.Body().AppendUnstructuredTokens(declared.BuildTokens(nil))
				}
			}
		}
	}
	for _, v := range to.Services { // a host path's volume is valid only while a service writes to that path
		isWritten := false
		for _, mounts := range hostMounts {
			isWritten = isWritten || slices.ContainsFunc(mounts, func(m rights.Mount) bool { return m.From == v.HostPath && !m.ReadOnly })
		}
		if file, block := target.service(v.Name); v.HostPath != "" && !isWritten && block != nil {
			file.Body().RemoveBlock(block)
		}
	}
	files = map[string][]byte{}
	for name, text := range toFiles {
		if files[name] = text; target[name] != nil {
			files[name] = target[name].Bytes()
		}
	}
	return files, added
}

// editableFiles has the files of a model that are in HCL's native syntax, by name.
type editableFiles map[string]*syntax.EditableFile

func editable(files map[string][]byte) editableFiles {
	all := editableFiles{}
	for name, text := range files {
		if path.Ext(name) != ".hcl" {
			continue
		}
		if file := syntax.Editable(text); file != nil {
			all[name] = file
		}
	}
	return all
}

func (files editableFiles) service(name string) (*syntax.EditableFile, *syntax.EditableBlock) {
	for _, key := range state.SortedKeys(files) {
		if block := files[key].Body().FirstMatchingBlock("service", []string{name}); block != nil {
			return files[key], block
		}
	}
	return nil, nil
}

// mountPathOf returns the path at which a volume or mount block mounts something, or "".
func mountPathOf(b *syntax.EditableBlock) string {
	if b.Type() == "mount" && len(b.Labels()) == 1 {
		return path.Clean(b.Labels()[0])
	}
	at := b.Body().GetAttribute("path")
	if b.Type() != "volume" || at == nil {
		return ""
	}
	if text, err := strconv.Unquote(strings.TrimSpace(string(at.Expr().BuildTokens(nil).Bytes()))); err == nil {
		return path.Clean(text)
	}
	return ""
}

// setHostMounts gives a service other host paths, with the settings that the service original has for host paths.
func setHostMounts(service, original *syntax.EditableBlock, mounts []rights.Mount) {
	run := service.Body().FirstMatchingBlock("run", nil)
	if run == nil {
		run = service.Body().AppendNewBlock("run", nil)
	}
	var texts []cty.Value
	for _, m := range mounts {
		text := m.From + ":" + m.At
		if m.ReadOnly {
			text += ":ro"
		}
		texts = append(texts, cty.StringVal(text))
	}
	run.Body().SetAttributeValue("mounts", cty.TupleVal(texts))
	originalRun := original.Body().FirstMatchingBlock("run", nil)
	for _, name := range []string{"shared_paths", "path_owners"} {
		if originalRun != nil && originalRun.Body().GetAttribute(name) != nil {
			run.Body().SetAttributeRaw(name, originalRun.Body().GetAttribute(name).Expr().BuildTokens(nil))
		}
	}
	run.Body().RemoveAttribute("create_paths") // the service has started with each of its paths
}
