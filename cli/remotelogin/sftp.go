package remotelogin

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"path/filepath"
	"strings"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
)

// readSFTPCredentials reads an SFTP password or key. It never takes a key from ~/.ssh by default, because the cluster would then store the user's personal key.
func (f *Flags) readSFTPCredentials(u remote.URL, getenv func(string) string) (login remote.Login, err error) {
	if u.User == "" {
		return login, errors.New("an SFTP remote needs a user: sftp://USER@HOST/PATH")
	}
	login.Password = getenv("ISONOMIA_SFTP_PASSWORD")
	if f.passwordFile != "" {
		text, err := readSecretFile("--password-file", f.passwordFile)
		if err != nil {
			return login, err
		}
		if login.Password = strings.TrimRight(text, "\r\n"); login.Password == "" || strings.ContainsAny(login.Password, "\r\n") {
			return login, fmt.Errorf("--password-file: %s must have one line, which is the password", f.passwordFile)
		}
	}
	if f.sshKeyFile != "" {
		login.PrivateKey, err = readPrivateKey(f.sshKeyFile)
	} else if login.Password == "" {
		err = errors.New("an SFTP remote needs a login: give --ssh-key-file FILE or --password-file FILE")
	}
	return login, err
}

// readSecretFile reads a file with a secret. Its errors omit the file's name, because the user may have passed the secret itself as the name.
func readSecretFile(flag, file string) (string, error) {
	text, err := textfile.ReadFile(file, maxCredentialBytes)
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		err = failed.Err
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w", flag, err)
	}
	return string(text), nil
}

func readPrivateKey(file string) (string, error) {
	text, err := readSecretFile("--ssh-key-file", file)
	if err != nil {
		return "", err
	}
	_, err = ssh.ParsePrivateKey([]byte(text))
	if _, ok := errors.AsType[*ssh.PassphraseMissingError](err); ok {
		return "", fmt.Errorf("--ssh-key-file: %s has a passphrase; create a separate key without one for backups: ssh-keygen -t ed25519 -N '' -f backup-key", file)
	} else if err != nil {
		return "", fmt.Errorf("--ssh-key-file: %s is not a private key in OpenSSH or PEM form (give the file without .pub): %w", file, err)
	}
	return text, nil
}

// pinHostKeys sets the SSH host key fingerprints to accept from now on: the trusted ones, or else the one that the server presents.
func (f *Flags) pinHostKeys(ctx context.Context, login *remote.Login, u remote.URL, home string, notices io.Writer) (err error) {
	if login.HostKeys, err = f.trustedHostKeyFingerprints(u, home); err != nil || len(login.HostKeys) > 0 {
		return err
	}
	shown, err := remote.ScanHostKey(ctx, u)
	if err != nil {
		return fmt.Errorf("ask %s for its host key: %w; if only the cluster can reach the server, give its fingerprint with --host-key", u.Host, err)
	}
	fmt.Fprintf(notices, "%s is not in known_hosts. The server shows the host key %s\n", u.Host, shown)
	login.HostKeys, login.Scanned = []string{shown}, true
	return nil
}

// trustedHostKeyFingerprints returns the fingerprints from --host-key, or else from known_hosts.
func (f *Flags) trustedHostKeyFingerprints(u remote.URL, home string) (pins []string, _ error) {
	for _, text := range f.hostKeys {
		pin, err := parseHostKey(text)
		if err != nil {
			return nil, err
		}
		pins = append(pins, pin)
	}
	if len(pins) > 0 {
		return pins, nil
	}
	files := []string{"/etc/ssh/ssh_known_hosts"}
	if home != "" {
		files = append(files, filepath.Join(home, ".ssh", "known_hosts"))
	}
	for _, file := range files {
		known, err := knownHostFingerprints(file, u.SSHAddress())
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("%w; repair the known_hosts file, or give the server's fingerprint with --host-key", err)
		}
		pins = append(pins, known...)
	}
	return pins, nil
}

// parseHostKey returns the fingerprint in text, which is a bare fingerprint, or a line from ssh-keygen -l, ssh-keyscan or a .pub file.
func parseHostKey(text string) (string, error) {
	for word := range strings.FieldsSeq(text) {
		word = strings.TrimRight(word, "=.")
		encoded, isFingerprint := strings.CutPrefix(word, "SHA256:")
		raw, err := base64.RawStdEncoding.DecodeString(encoded)
		if err == nil && isFingerprint && len(raw) == sha256.Size {
			return word, nil
		}
		if key, err := ssh.ParsePublicKey(raw); err == nil {
			return ssh.FingerprintSHA256(key), nil
		}
	}
	return "", errors.New("--host-key must be a fingerprint, SHA256:...; to print the fingerprint, run this on the server: ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub")
}

func knownHostFingerprints(file, address string) (pins []string, _ error) {
	check, err := knownhosts.New(file)
	if err != nil {
		return nil, err
	}
	// The knownhosts package lists a host's keys only when it rejects a key, so offer it a dummy key.
	other, err := ssh.NewPublicKey(make(ed25519.PublicKey, ed25519.PublicKeySize))
	if err != nil {
		return nil, err
	}
	refusal, ok := errors.AsType[*knownhosts.KeyError](check(address, &net.TCPAddr{}, other))
	if !ok {
		return nil, nil
	}
	for _, known := range refusal.Want {
		if err = check(address, &net.TCPAddr{}, known.Key); err == nil { // this check skips host keys that known_hosts marks as revoked
			pins = append(pins, ssh.FingerprintSHA256(known.Key))
		}
	}
	if len(pins) == 0 && err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return pins, nil
}
