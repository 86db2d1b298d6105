// Package remotelogin reads the login of a remote from the environment and from files, for every command that is given
// a remote's URL. No secret is ever an argument.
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

	"github.com/isonomia-mesh/isonomia/internal/backup/remote"
	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
)

// Help is a paragraph for the help of a command that has Flags.
const Help = `The URL s3://BUCKET/PREFIX?endpoint=https://HOST needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in the
environment. sftp://USER@HOST/PATH needs --ssh-key-file or --password-file. file:///PATH needs no login.`

const (
	maxFile   = 64 << 10 // of each part of a login, which is kept in State
	maxBundle = 4 << 20  // of a file of certificates
)

// Flags are the flags that say where a login is.
type Flags struct {
	caFile                   string
	sshKeyFile, passwordFile string
	hostKeys                 []string
}

// Register adds the flags to a command's.
func (f *Flags) Register(flags *pflag.FlagSet) {
	flags.StringVar(&f.caFile, "ca-file", "", "S3: `file` with the certificate of the server's private CA (default $AWS_CA_BUNDLE)")
	flags.StringVar(&f.sshKeyFile, "ssh-key-file", "", "SFTP: `file` with a private key that has no passphrase")
	flags.StringVar(&f.passwordFile, "password-file", "", "SFTP: `file` with the password (default: the value of $ISONOMIA_SFTP_PASSWORD)")
	flags.StringArrayVar(&f.hostKeys, "host-key", nil, "SFTP: the server's `fingerprint`, SHA256:... (default: from known_hosts, else the key that the server presents)")
}

// Read returns the URL, completed from the environment, and its login. It tells notices of a host key that it has
// taken on trust.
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
		if u, err = completeS3(u, getenv); err == nil {
			login, err = f.readS3(getenv)
		}
	case u.Scheme == remote.SFTP:
		u.User = cmp.Or(u.User, getenv("USER"))
		if login, err = f.readSFTP(u, getenv); err == nil {
			err = f.pin(ctx, &login, u, cmp.Or(getenv("HOME"), getenv("USERPROFILE")), notices)
		}
	}
	return u, login, err
}

// completeS3 puts into the URL what the environment says, because the cluster has another environment.
func completeS3(u remote.URL, getenv func(string) string) (_ remote.URL, err error) {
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

func (f *Flags) readS3(getenv func(string) string) (login remote.Login, err error) {
	login.AccessKey = strings.TrimSpace(getenv("AWS_ACCESS_KEY_ID"))
	login.SecretKey = strings.TrimSpace(getenv("AWS_SECRET_ACCESS_KEY"))
	login.SessionToken = strings.TrimSpace(getenv("AWS_SESSION_TOKEN"))
	if login.AccessKey == "" || login.SecretKey == "" {
		return login, errors.New("an S3 remote needs a login: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (sudo keeps them only with -E)")
	}
	if file := cmp.Or(f.caFile, getenv("AWS_CA_BUNDLE")); file != "" {
		login.CA, err = readCA(file)
	}
	return login, err
}

// readCA returns the certificates of a file. Of a whole bundle, which is too large to keep, it returns those that the
// system does not trust anyway.
func readCA(file string) (string, error) {
	text, err := textfile.ReadFile(file, maxBundle)
	if err != nil {
		return "", fmt.Errorf("the CA file: %w", err)
	}
	var kept []byte
	found := false
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if certificate, err := x509.ParseCertificate(block.Bytes); err == nil {
			if found = true; len(text) <= maxFile || !systemTrusts(certificate) {
				kept = append(kept, pem.EncodeToMemory(block)...)
			}
		}
	}
	if !found || len(kept) > maxFile {
		return "", fmt.Errorf("the CA file %s must contain certificates in PEM form, and be at most %d KiB", file, maxFile>>10)
	}
	return string(kept), nil
}

func systemTrusts(c *x509.Certificate) bool {
	_, err := c.Verify(x509.VerifyOptions{CurrentTime: c.NotBefore})
	return err == nil
}
