package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"
)

// hostKeyAlgorithmGroups lists the algorithms for each type of SSH host key. A fingerprint does not reveal its key's type, so the types are tried in turn.
var hostKeyAlgorithmGroups = [][]string{
	{ssh.KeyAlgoED25519}, {ssh.KeyAlgoECDSA256}, {ssh.KeyAlgoECDSA384}, {ssh.KeyAlgoECDSA521}, {ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256, ssh.KeyAlgoRSA},
}

// SSHAddress returns the HOST:PORT of an SFTP server.
func (u URL) SSHAddress() string {
	parts := url.URL{Host: u.Host}
	return net.JoinHostPort(parts.Hostname(), cmp.Or(parts.Port(), "22"))
}

// ScanHostKey returns the fingerprint of an SFTP server's host key, without sending any credentials.
func ScanHostKey(ctx context.Context, u URL) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	_, key, err := sshDialer{address: u.SSHAddress()}.handshake(ctx, hostKeyAlgorithmGroups)
	if key == nil {
		return "", err
	}
	return ssh.FingerprintSHA256(key), nil
}

type sshDialer struct {
	address, user string
	auth          []ssh.AuthMethod
	hostKeys      []string
}

func newSSHDialer(u URL, login Login) (sshDialer, error) {
	d := sshDialer{address: u.SSHAddress(), user: u.User, hostKeys: login.HostKeys}
	if login.PrivateKey != "" {
		signer, err := ssh.ParsePrivateKey([]byte(login.PrivateKey))
		if err != nil {
			return d, fmt.Errorf("%w: the private key: %w", ErrLogin, err)
		}
		d.auth = append(d.auth, ssh.PublicKeys(signer))
	}
	if login.Password != "" {
		answer := func(_, _ string, questions []string, _ []bool) ([]string, error) {
			return slices.Repeat([]string{login.Password}, len(questions)), nil
		}
		d.auth = append(d.auth, ssh.Password(login.Password), ssh.KeyboardInteractive(answer))
	}
	if d.user == "" || len(d.auth) == 0 {
		return d, fmt.Errorf("%w: SFTP needs a user, and a key or a password", ErrLogin)
	}
	return d, nil
}

// dial connects and logs in, but only if the server has one of the pinned host keys.
func (d sshDialer) dial(ctx context.Context) (*ssh.Client, error) {
	var mismatch error
	for kinds := slices.Clone(hostKeyAlgorithmGroups); len(kinds) > 0; {
		client, key, err := d.handshake(ctx, kinds)
		if errors.Is(err, ErrUnsupported) && mismatch != nil {
			break // the server has no host key of the remaining types
		}
		if !errors.Is(err, ErrUntrusted) {
			return client, err
		}
		mismatch = cmp.Or(mismatch, err)
		shown := slices.IndexFunc(kinds, func(kind []string) bool { return slices.Contains(kind, key.Type()) })
		kinds = kinds[max(shown, 0)+1:]
	}
	return nil, mismatch
}

// handshake opens an SSH connection. If the server's host key is not pinned, it returns that key with the error.
func (d sshDialer) handshake(ctx context.Context, kinds [][]string) (*ssh.Client, ssh.PublicKey, error) {
	tcp, err := new(net.Dialer).DialContext(ctx, "tcp", d.address)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	defer context.AfterFunc(ctx, func() { tcp.Close() })()
	var unknown ssh.PublicKey
	conn, channels, requests, err := ssh.NewClientConn(tcp, d.address, &ssh.ClientConfig{
		User: d.user, Auth: d.auth, HostKeyAlgorithms: slices.Concat(kinds...),
		HostKeyCallback: func(_ string, _ net.Addr, key ssh.PublicKey) error {
			if !slices.Contains(d.hostKeys, ssh.FingerprintSHA256(key)) {
				unknown = key
				return ErrUntrusted
			}
			return nil
		},
	})
	_, noCommonAlgorithm := errors.AsType[*ssh.AlgorithmNegotiationError](err)
	switch {
	case err == nil:
		return ssh.NewClient(conn, channels, requests), nil, nil
	case errors.Is(err, ErrUntrusted):
		return nil, unknown, fmt.Errorf("%w: the host key of %s is %s, not the pinned one; if the key was changed on purpose, give the new key with --host-key",
			ErrUntrusted, d.address, ssh.FingerprintSHA256(unknown))
	case noCommonAlgorithm:
		return nil, nil, fmt.Errorf("%w: %w", ErrUnsupported, err)
	case isAuthFailure(err):
		return nil, nil, fmt.Errorf("%w: %s does not accept this key or password for user %s", ErrLogin, d.address, d.user)
	}
	return nil, nil, fmt.Errorf("%w: %s: %w", ErrUnavailable, d.address, cmp.Or(ctx.Err(), err))
}

// isAuthFailure matches the error's text, because the SSH library has no error value for a failed login. Message 51 is USERAUTH_FAILURE.
func isAuthFailure(err error) bool {
	return slices.ContainsFunc([]string{"unable to authenticate", "authentication failures", "unexpected message type 51"},
		func(text string) bool { return strings.Contains(err.Error(), text) })
}
