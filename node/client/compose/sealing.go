package compose

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/mattn/go-shellwords"
	"go.yaml.in/yaml/v4"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
	"github.com/isonomia-mesh/isonomia/node/client/hcltext"
)

// Every node can read the model, so it has none of a service's values. It refers to secrets instead: one for each variable, and one for each piece of
// text that the Compose file has around the variables.

// refuseListsOfPasswords reports the keys with which a project once said which variables are passwords. Stored files cannot be edited, and keep them.
func (t *translator) refuseListsOfPasswords() {
	for _, key := range []string{"secrets", "plain"} {
		if t.defaults.has(key) && !t.project.fromCluster {
			t.addError(t.defaults.at.withKeys(key), "Remove this key.", "%s.%s no longer exists, because all values of a service are encrypted", extensionKey, key)
		}
	}
}

// markText returns the marked form of the text at a key path.
func (t *translator) markText(at keyPath, text string) string {
	if written := t.docs.exactNode(at); written != nil {
		text, _ = t.variables.markedForm(written.Value, text)
	}
	return text
}

// markWords returns the marked form of a command, or of its last words. A variable that expands to several words of a string gets no token.
func (t *translator) markWords(at keyPath, words []string) []string {
	marked, written := slices.Clone(words), t.docs.exactNode(at)
	if written == nil || len(words) == 0 {
		return marked
	}
	if written.Kind == yaml.SequenceNode {
		items := written.Content[max(0, len(written.Content)-len(words)):]
		for i, item := range items {
			marked[i], _ = t.variables.markedForm(yamlItems(item)[0].Value, words[i])
		}
		return marked
	}
	if whole, ok := t.variables.markedForm(written.Value, words[0]); ok && len(words) == 1 {
		return []string{whole}
	}
	for _, text := range t.variables.marked[written.Value] {
		candidates, _ := shellwords.Parse(text) // after an error, no word gets a token
		for i := range min(len(words), len(candidates)) {
			for _, pair := range [][2]int{{i, i}, {len(words) - 1 - i, len(candidates) - 1 - i}} {
				if t.variables.revealPasswords(candidates[pair[1]]) == words[pair[0]] {
					marked[pair[0]] = candidates[pair[1]]
				}
			}
		}
	}
	return marked
}

// sealedTextName returns the name of the secret for a text of a service. It leaves room for the number of a piece.
func sealedTextName(parts ...string) string {
	const hashAndNumberBytes = 16
	name := state.SealedTextPrefix + strings.Join(parts, "--")
	if state.ValidSecret(name) && len(name) <= state.MaxNameLength-hashAndNumberBytes {
		return name
	}
	valid := invalidSecretCharPattern().ReplaceAllString(name, "-")
	return label.WithHashSuffix(valid[:min(len(valid), state.MaxNameLength-hashAndNumberBytes)], name)
}

// DescribeSecret returns how a message names a secret of a project.
func DescribeSecret(name string) string {
	if service, setting, ok := strings.Cut(strings.TrimPrefix(name, state.SealedTextPrefix), "--"); ok && state.IsSealedText(name) {
		return setting + " of " + service
	}
	return name
}

func (t *translator) sealWords(at keyPath, s *service, setting string, marked []string) (list []any) {
	for i, word := range marked {
		list = append(list, t.seal(at, sealedTextName(s.name, setting, strconv.Itoa(i+1)), word))
	}
	return list
}

// seal returns a marked text as an HCL expression that has only references to secrets, and line ends. The pieces of text go into secrets whose names
// begin with name. A model that somebody saves keeps the text instead, as the Compose file does.
func (t *translator) seal(at keyPath, name, marked string) hclExpression {
	if t.project.PackagesData {
		return t.expressionWithSecretRefs(at, marked)
	}
	marked = t.withOwnHosts(marked)
	v, pieces := t.variables, 0
	var sealed strings.Builder
	addText := func(text string) {
		for piece := range slices.Chunk([]byte(text), state.MaxSecret) {
			secret := name
			if pieces++; pieces > 1 {
				secret = fmt.Sprintf("%s--%d", name, pieces)
			}
			sealed.WriteString(v.placeholderForPassword("", secret, string(piece)))
		}
	}
	for _, token := range v.token.FindAllString(marked, -1) {
		var text string
		text, marked, _ = strings.Cut(marked, token)
		if addText(text); len(v.passwordForToken(token).value) > state.MaxSecret {
			addText(v.passwordForToken(token).value)
		} else {
			sealed.WriteString(token)
		}
	}
	addText(marked)
	return t.expressionWithSecretRefs(at, sealed.String())
}

// expressionWithSecretRefs returns text as an HCL expression, in which each password token is replaced by a reference to a secret.
func (t *translator) expressionWithSecretRefs(at keyPath, text string) hclExpression {
	tokens, between := t.variables.token.FindAllString(text, -1), t.variables.token.Split(text, -1)
	if len(tokens) == 1 && tokens[0] == text {
		return hclExpression(t.secretReference(at, text))
	}
	var out strings.Builder
	for i, part := range between {
		if out.WriteString(hcltext.Escape(part)); i < len(tokens) {
			out.WriteString("${" + t.secretReference(at, tokens[i]) + "}")
		}
	}
	return hclExpression(`"` + out.String() + `"`)
}

// secretReference adds a token's password to Model.Secrets, and returns the HCL reference to that secret.
func (t *translator) secretReference(at keyPath, token string) string {
	pw := t.variables.passwordForToken(token)
	if pw.value == "" {
		return "secret." + toValidSecretName(pw.name)
	}
	if len(pw.value) > state.MaxSecret {
		t.addError(at, "Mount the value as a file instead.", "%s is larger than the %d KiB that a secret may have", pw.name, state.MaxSecret>>10)
	}
	first := pw.secretName()
	name := first
	for n := 2; t.isExternalSecret(name) || t.Secrets[name] != "" && t.Secrets[name] != pw.value; n++ {
		name = fmt.Sprintf("%s-%d", first, n)
	}
	t.Secrets[name] = pw.value
	t.secretNames[pw] = name
	return "secret." + name
}

// secretName returns the name of the password's secret, unless another value has taken that name.
func (pw password) secretName() string {
	if state.IsSealedText(pw.name) && state.ValidSecret(pw.name) {
		return pw.name
	}
	name := strings.TrimPrefix(pw.scope+"-"+pw.name, "-")
	return toValidSecretName(name)
}

func (t *translator) isExternalSecret(name string) bool {
	for _, s := range t.project.spec.Secrets {
		if bool(s.External) && toValidSecretName(s.Name) == name {
			return true
		}
	}
	return false
}

func (t *translator) forgetUnusedSecrets() {
	used := t.tree.secrets()
	maps.DeleteFunc(t.Secrets, func(name, _ string) bool { return !used[name] })
}
