package trust

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"

	"filippo.io/age"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// When no manager is left, the recovery key decrypts the CA's key, and so everything that managers can read. An
// operator stores it outside the cluster. It is an age key (age-encryption.org), so it also works without this program.
// State has the public half.

// maxRecovery bounds what is read of an encrypted key, in bytes.
const maxRecovery = 64 << 10

// NewRecovery makes a recovery key for a CA. text is for the operator to keep.
func NewRecovery(ca *mesh.CA) (text []byte, r state.Recovery, err error) {
	key, err := age.GenerateX25519Identity()
	if err != nil {
		return nil, r, err
	}
	held, err := recoveryKeyOf(key)
	if err == nil {
		r, err = held.toStateRecord(ca)
	}
	if err != nil {
		return nil, r, err
	}
	return fmt.Appendf(nil, `# The recovery key of the Isonomia cluster %.8s, made at %s.
# It opens the secrets of the cluster when all managers are lost:
#     isonomia recover --recovery-key-file FILE
# It also opens the backups on a remote, whose URL and login you should keep with it:
#     isonomia recover --from URL --recovery-key-file FILE
# Keep it outside of the cluster, for example in a password manager or a safe. Whoever has it and one machine can read all secrets.
# public key: %s
%s
`, ca.Cert.Subject.CommonName, time.Now().UTC().Format(time.RFC3339), r.Recipient, key), r, nil
}

func sealToRecovery(ca *mesh.CA, recipient string) ([]byte, error) {
	to, err := age.ParseX25519Recipient(recipient)
	if err != nil {
		return nil, fmt.Errorf("the public recovery key is not valid: %w", err)
	}
	key, err := ca.KeyDER()
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	w, err := age.Encrypt(&out, to)
	if err == nil {
		_, err = w.Write(key)
	}
	if err == nil {
		err = w.Close()
	}
	return out.Bytes(), err
}

// parseRecoveryKey reads the file of a recovery key, which may have been pasted from a password manager or a mail.
func parseRecoveryKey(file string) ([]age.Identity, error) {
	text, err := textfile.Decode([]byte(file))
	if err != nil {
		return nil, err
	}
	var trimmed strings.Builder
	for line := range strings.Lines(string(text)) {
		trimmed.WriteString(strings.TrimSpace(line) + "\n")
	}
	keys, err := age.ParseIdentities(strings.NewReader(trimmed.String()))
	if err != nil { // age quotes the line, which may have the key
		where := regexp.MustCompile(`^error at line \d+: `).FindString(err.Error())
		return nil, errors.New(where + "expected a line of 74 characters that begins with AGE-SECRET-KEY-1, without a typo, and otherwise only comments after #")
	}
	return keys, nil
}

// recoveredCA opens the CA's key with a recovery key: text is its file.
func recoveredCA(c state.Cluster, text string) (*mesh.CA, error) {
	if c.Recovery.Recipient == "" {
		return nil, errors.New("the recovery key cannot be used, because no recovery key was ever set for this cluster")
	}
	keys, err := parseRecoveryKey(text)
	if err != nil {
		return nil, fmt.Errorf("that is not a valid recovery key: %w", err)
	}
	r, err := age.Decrypt(bytes.NewReader(c.Recovery.Sealed), keys...)
	if err != nil {
		return nil, fmt.Errorf("the recovery key is not the newest one of this cluster, whose public key is %s", c.Recovery.Recipient)
	}
	key, err := io.ReadAll(io.LimitReader(r, maxRecovery))
	if err != nil {
		return nil, err
	}
	return mesh.ParseCA(c.CA, key)
}

// recoveryFor returns the recovery record for a new CA. If the recovery key may be on a removed node, it creates a new
// key and writes it to RecoveryFile.
func (u *Upkeep) recoveryFor(s *state.State, next *mesh.CA) (r state.Recovery, err error) {
	if r = s.Cluster.Recovery; r.Node == "" || s.IsMember(r.Node) {
		if r.Recipient != "" {
			r.Sealed, err = sealToRecovery(next, r.Recipient)
		}
		return r, err
	}
	text, r, err := NewRecovery(next)
	if err != nil {
		return r, err
	}
	was := s.Cluster.Recovery
	if r.Node, r.Replaced = u.cfg.Identity.ID, was.Replaced; r.Replaced.Recipient == "" {
		r.Replaced = state.ReplacedRecovery{Recipient: was.Recipient, Signer: was.Signer}
	}
	return r, durable.WriteFile(u.cfg.RecoveryFile, text, 0o600)
}

// AnotherRecovery creates a recovery key to replace the current one, if any. It works only on the leader.
func (u *Upkeep) AnotherRecovery(c state.Cluster) (text []byte, r state.Recovery, err error) {
	ca, err := u.openCA(c)
	if err != nil {
		return nil, r, err
	}
	return NewRecovery(ca)
}
