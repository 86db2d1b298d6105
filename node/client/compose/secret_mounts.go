package compose

import (
	"cmp"
	"fmt"
	"path"

	"github.com/compose-spec/compose-go/v2/types"
)

func (t *translator) writeContentMount(at keyPath, target string, text hclExpression, mode *types.FileMode) {
	t.writeBlock(at, "mount", target, func() {
		if t.writeAttribute(at, "content", text); mode != nil {
			t.writeAttribute(at.withKeys("mode"), "mode", fmt.Sprintf("%04o", int64(*mode)))
		}
	})
}

func secretTarget(ref types.FileReferenceConfig) string {
	target := cmp.Or(ref.Target, ref.Source)
	if !path.IsAbs(target) {
		target = path.Join("/run/secrets", target)
	}
	return target
}

func (t *translator) writeSecretMount(at keyPath, ref types.FileReferenceConfig) {
	t.writeContentMount(at, secretTarget(ref), t.expressionWithSecretRefs(at, t.placeholderForSecret(ref.Source)), ref.Mode)
}

// placeholderForSecret returns the placeholder token that stands for the value of a secret in the Compose file's top-level secrets section.
func (t *translator) placeholderForSecret(name string) string {
	s, at := t.project.spec.Secrets[name], keyPath{"secrets", name}
	switch random, isRandom := t.project.copyVariables.randomSecrets[name]; {
	case isRandom && s.File != "":
		return t.recordFileContent(s.File, t.variables.placeholderForPassword("", name, random))
	case isRandom:
		s.Content = random
	case bool(s.External):
		return t.variables.addPassword(password{name: s.Name})
	case s.File != "":
		raw, err := t.readSmallFile(at.withKeys("file"), s.File, readSecretFile)
		if err != nil {
			t.addError(at.withKeys("file"), "Correct the secret's file or its path, or write external: true and set the secret in the cluster.", "%v", err)
		}
		return t.recordFileContent(s.File, t.variables.placeholderForPassword("", name, raw))
	case s.Content == "" && t.project.copy != nil:
		t.addError(at.withKeys("environment"), t.project.hintForVariables([]string{s.Environment}), "the copy has no value for %s", s.Environment)
	case s.Content == "" && t.project.standsInForVariables:
		s.Content, _ = t.project.standInFor(s.Environment, "")
	case s.Content == "":
		t.addError(at.withKeys("environment"), "Set the variable in .env.", "the variable %s is not set", s.Environment)
	}
	return t.variables.placeholderForPassword("", name, s.Content)
}

func (t *translator) writeConfigMount(at keyPath, ref types.FileReferenceConfig) {
	c, target := t.project.spec.Configs[ref.Source], path.Join("/", cmp.Or(ref.Target, ref.Source))
	switch name := sealedTextName(t.open.label, "config", ref.Source); {
	case c.File != "":
		if t.mountLocalFiles(at, c.File, target); ref.Mode != nil {
			t.addWarning(at.withKeys("mode"), "All users in the container can read a config that comes from a file. They can also execute it if you can execute the original file.", "mode has no effect on a config from a file")
		}
	case c.Environment != "" && c.Content == "" && !t.project.standsInForVariables:
		t.addError(keyPath{"configs", ref.Source, "environment"}, "Set the variable in .env.", "the variable %s is not set", c.Environment)
	case c.Environment != "":
		t.writeContentMount(at, target, t.seal(at, name, t.variables.markProjectVariable(c.Environment, c.Content)), ref.Mode)
	default:
		t.writeContentMount(at, target, t.seal(at, name, t.markText(keyPath{"configs", ref.Source, "content"}, c.Content)), ref.Mode)
	}
}
