// Package remotelogin reads the credentials of a backup remote (S3 or SFTP) from the environment and from files, for the commands that take a
// remote's URL. Secrets are never passed as command-line arguments.
package remotelogin

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/pflag"

	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
)

// Help is a paragraph about URLs and credentials, for the --help text of a command that registers Flags.
const Help = `The URL s3://BUCKET/PREFIX?endpoint=https://HOST needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in the
environment. sftp://USER@HOST/PATH needs --ssh-key-file or --password-file. file:///PATH needs no login.`

const (
	maxCredentialBytes = 64 << 10 // the size limit for each credential, because credentials are stored in the cluster's State
	maxCABundleBytes   = 4 << 20  // the size limit for a file of CA certificates
)

// Flags are the command-line flags that say where a remote's credentials are.
type Flags struct {
	caFile                   string
	sshKeyFile, passwordFile string
	hostKeys                 []string
}

// Register adds the credential flags to a command's flag set.
func (f *Flags) Register(flags *pflag.FlagSet) {
	flags.StringVar(&f.caFile, "ca-file", "", "S3: `file` with the certificate of the server's private CA (default $AWS_CA_BUNDLE)")
	flags.StringVar(&f.sshKeyFile, "ssh-key-file", "", "SFTP: `file` with a private key that has no passphrase")
	flags.StringVar(&f.passwordFile, "password-file", "", "SFTP: `file` with the password (default: the value of $ISONOMIA_SFTP_PASSWORD)")
	flags.StringArrayVar(&f.hostKeys, "host-key", nil, "SFTP: the server's `fingerprint`, SHA256:... (default: from known_hosts, else the key that the server presents)")
}

// Read parses a remote's URL, completes it from the environment, and reads its credentials. If it trusts an unknown SSH host key, it says so on
// notices.
func (f *Flags) Read(ctx context.Context, text string, getenv func(string) string, notices io.Writer) (u remote.URL, login remote.Login, err error) {
	if u, err = remote.ParseURL(text); err != nil {
		return u, login, err
	}
	switch {
	case u.Scheme != remote.S3 && f.caFile != "":
		err = errors.New("--ca-file is only for s3:// remotes")
	case u.Scheme != remote.SFTP && (f.sshKeyFile != "" || f.passwordFile != "" || len(f.hostKeys) > 0):
		err = errors.New("--ssh-key-file, --password-file and --host-key are only for sftp:// remotes")
	case u.Scheme == remote.S3:
		if u, err = completeS3URLFromEnv(u, getenv); err == nil {
			login, err = f.readS3Credentials(getenv)
		}
	case u.Scheme == remote.SFTP:
		u.User = cmp.Or(u.User, getenv("USER"))
		if login, err = f.readSFTPCredentials(u, getenv); err == nil {
			err = f.pinHostKeys(ctx, &login, u, cmp.Or(getenv("HOME"), getenv("USERPROFILE")), notices)
		}
	}
	return u, login, err
}

// completeS3URLFromEnv copies the AWS endpoint and region from the environment into the URL, because the cluster's nodes do not have this environment.
func completeS3URLFromEnv(u remote.URL, getenv func(string) string) (_ remote.URL, err error) {
	for _, name := range []string{"AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"} {
		if value := strings.TrimSpace(getenv(name)); value != "" && u.Endpoint == "" {
			if u.Endpoint, err = remote.ParseEndpoint(value); err != nil {
				return u, fmt.Errorf("$%s: %w", name, err)
			}
		}
	}
	u.Region = strings.TrimSpace(cmp.Or(u.Region, getenv("AWS_REGION"), getenv("AWS_DEFAULT_REGION")))
	if again, err := remote.ParseURL(u.String()); err != nil || again != u {
		return u, errors.New("$AWS_REGION must be a name such as eu-central-1")
	}
	return u, nil
}

func (f *Flags) readS3Credentials(getenv func(string) string) (login remote.Login, err error) {
	login.AccessKey = strings.TrimSpace(getenv("AWS_ACCESS_KEY_ID"))
	login.SecretKey = strings.TrimSpace(getenv("AWS_SECRET_ACCESS_KEY"))
	login.SessionToken = strings.TrimSpace(getenv("AWS_SESSION_TOKEN"))
	if login.AccessKey == "" || login.SecretKey == "" {
		return login, errors.New("an S3 remote needs a login: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (sudo keeps them only with -E)")
	}
	if file := cmp.Or(f.caFile, getenv("AWS_CA_BUNDLE")); file != "" {
		login.CA, err = readCACertificates(file)
	}
	return login, err
}

// readCACertificates returns the PEM certificates in a file. If the file is too large to store, it keeps only those that the system does not already trust.
func readCACertificates(file string) (string, error) {
	text, err := textfile.ReadFile(file, maxCABundleBytes)
	if err != nil {
		return "", fmt.Errorf("the CA file: %w", err)
	}
	var kept []byte
	found := false
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if certificate, err := x509.ParseCertificate(block.Bytes); err == nil {
			if found = true; len(text) <= maxCredentialBytes || !isTrustedBySystem(certificate) {
				kept = append(kept, pem.EncodeToMemory(block)...)
			}
		}
	}
	if !found || len(kept) > maxCredentialBytes {
		return "", fmt.Errorf("the CA file %s must contain certificates in PEM form, and be at most %d KiB", file, maxCredentialBytes>>10)
	}
	return string(kept), nil
}

func isTrustedBySystem(c *x509.Certificate) bool {
	_, err := c.Verify(x509.VerifyOptions{CurrentTime: c.NotBefore})
	return err == nil
}
