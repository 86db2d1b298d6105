package certificates

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/certs"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/security/keyring"
	"github.com/isonomia-mesh/isonomia/node/security/secrets"
)

const maxReasonBytes = 600 // size limit in bytes for the reason of a failure

type hostCertificateJob struct {
	*Manager
	certs.CertificateCase
	host   string
	step   certs.CertificateStep
	s      *state.State // the State from which the step was decided
	keys   keyring.Keys
	cancel func()
}

// attemptError classifies a failed attempt to obtain a certificate. Any other error counts as temporary (plan.SetbackPassing).
type attemptError struct {
	kind  certs.Setback
	err   error
	until time.Time // no retry can succeed before this time
}

func (e *attemptError) Error() string { return e.err.Error() }
func (e *attemptError) Unwrap() error { return e.err }

// withFailureKind wraps err in an attemptError of the given kind, unless err is nil or already classified.
func withFailureKind(kind certs.Setback, err error) error {
	if _, has := errors.AsType[*attemptError](err); has || err == nil {
		return err
	}
	return &attemptError{kind: kind, err: err}
}

func (j *hostCertificateJob) queue() stepQueue {
	return stepQueue{external: j.Need.Source == state.FromACME && j.step != certs.CertificateTidy, approved: j.Need.Approved}
}

func (j *hostCertificateJob) run(ctx context.Context) error {
	switch j.step {
	case certs.CertificateTidy:
		return j.commitCertificateRecord(ctx, j.Tidied())
	case certs.CertificateDrop:
		return j.propose(ctx, state.RecordCertificate{Certificate: j.Have, Drop: true})
	case certs.CertificateCleanUp:
		defer j.txtLocks.Lock(challengeRecordName(j.host))()
		return j.withdrawACMEChallenge(ctx)
	case certs.CertificateCheckDNS:
		return j.checkDNS(ctx)
	case certs.CertificateObtain:
		return j.obtainCertificate(ctx)
	case certs.CertificateAsk:
		return j.fetchRenewalWindow(ctx)
	case certs.CertificateWait:
	}
	return nil
}

// commitCertificateRecord writes the host's certificate record to State. It fails if anybody else has changed the record, which stops a deposed leader's step.
func (j *hostCertificateJob) commitCertificateRecord(ctx context.Context, c state.Certificate) error {
	if ctx.Err() != nil || reflect.DeepEqual(c, j.Have) {
		return ctx.Err()
	}
	if err := j.propose(ctx, state.RecordCertificate{Certificate: c}); err != nil {
		return err
	}
	if j.Have = j.cfg.Known().Certificates.At(j.host); j.Have.Revision == c.Revision {
		return errStepInterrupted // this node's State does not show the change yet
	}
	return nil
}

// obtainCertificate makes one attempt to get a certificate, and records the result in State.
func (j *hostCertificateJob) obtainCertificate(ctx context.Context) error {
	var issued state.IssuedCertificate
	var err error
	switch j.Need.Source {
	case state.FromACME:
		issued, err = j.orderFromCA(ctx)
	case state.FromLocalCA:
		issued, err = j.signWithLocalCA(ctx)
	case state.FromSecrets:
		issued, err = j.readCertificateFromSecrets()
	}
	j.Now = time.Now()
	if errors.Is(err, errStepInterrupted) {
		return err
	} else if err != nil {
		return j.recordFailure(ctx, err)
	}
	if err := j.commitCertificateRecord(ctx, j.WithIssued(issued)); err != nil {
		return err
	}
	j.emitf(api.EventCertificate, "%s has a certificate from %s, valid until %s", j.host, issued.Issuer, formatTime(issued.NotAfter))
	return nil
}

func (j *hostCertificateJob) recordFailure(ctx context.Context, cause error) error {
	setback, _ := errors.AsType[*attemptError](withFailureKind(certs.SetbackPassing, cause))
	reason := health.PlainText(cause.Error(), maxReasonBytes)
	if err := j.commitCertificateRecord(ctx, j.WithFailure(setback.kind, reason, setback.until)); err != nil {
		return err
	}
	j.emitf(api.EventCertificateFailed, "no new certificate could be obtained for %s: %s", j.host, reason)
	return nil
}

func (j *hostCertificateJob) emitf(kind, format string, args ...any) {
	if j.Need.Approved { // thousands of hosts would displace all other events
		j.cfg.Log.Info(fmt.Sprintf(format, args...), "system", j.Have.System)
		return
	}
	j.cfg.Emit(api.Event{Kind: kind, System: j.Have.System, Message: fmt.Sprintf(format, args...)})
}

// validateAndEncryptKeyPair prepares a certificate for State; certificates of every source pass through it. It re-encodes chain and key, because a chain file
// may also contain the key, and every node can read the chain.
func (j *hostCertificateJob) validateAndEncryptKeyPair(chain, key []byte) (issued state.IssuedCertificate, err error) {
	pair, err := validateKeyPair(j.host, chain, key, time.Now())
	if err != nil {
		return issued, err
	}
	if key, err = keyPEM(pair.PrivateKey); err != nil {
		return issued, err
	}
	leaf := pair.Leaf
	issued = state.IssuedCertificate{Source: j.Need.Source, Origin: j.Need.Origin, Chain: chainPEM(pair.Certificate...), Serial: leaf.SerialNumber.Text(16),
		Issuer:    health.PlainText(strings.Join(leaf.Issuer.Organization, " ")+" "+leaf.Issuer.CommonName, state.MaxNameLength),
		NotBefore: leaf.NotBefore, NotAfter: leaf.NotAfter}
	issued.Key, err = j.encryptForManagers(key, hostKeyEncryptionPurpose(j.host))
	return issued, err
}

func (j *hostCertificateJob) readCertificateFromSecrets() (issued state.IssuedCertificate, err error) {
	names := j.Need.Ingress.TLS
	chain, noChain := j.readSecret(names.Certificate)
	key, noKey := j.readSecret(names.Key)
	if err := cmp.Or(noChain, noKey); err != nil {
		return issued, err
	}
	if issued, err = j.validateAndEncryptKeyPair(chain, key); err != nil {
		return issued, withFailureKind(certs.SetbackInput, fmt.Errorf("secrets %s and %s: %w", names.Certificate, names.Key, err))
	}
	return issued, nil
}

func (j *hostCertificateJob) readSecret(name string) ([]byte, error) {
	value, ok := secrets.NewestValue(j.s.Secrets.At(state.SecretKey(j.Have.System, name)), j.keys)
	if !ok {
		return nil, withFailureKind(certs.SetbackInput, fmt.Errorf("secret %s is not set, or cannot be read any more", name))
	}
	return value, nil
}
