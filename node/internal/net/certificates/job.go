package certificates

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/keyring"
	"github.com/isonomia-mesh/isonomia/node/secrets"
)

const maxReason = 600 // bytes

// job is one step for one host.
type job struct {
	*Manager
	plan.CertificateCase
	host   string
	step   plan.CertificateStep
	s      *state.State // on which the step was decided
	keys   keyring.Keys
	cancel func()
}

// setbackError says how an attempt has failed. Any other error is a plan.SetbackPassing.
type setbackError struct {
	kind  plan.Setback
	err   error
	until time.Time // before which no attempt can succeed
}

func (e *setbackError) Error() string { return e.err.Error() }
func (e *setbackError) Unwrap() error { return e.err }

// as gives an error a kind, unless it has one.
func as(kind plan.Setback, err error) error {
	if _, has := errors.AsType[*setbackError](err); has || err == nil {
		return err
	}
	return &setbackError{kind: kind, err: err}
}

func (j *job) waitsForOthers() bool {
	return j.Need.Source == state.FromACME && j.step != plan.CertificateTidy
}

func (j *job) run(ctx context.Context) error {
	switch j.step {
	case plan.CertificateTidy:
		return j.record(ctx, j.Tidied())
	case plan.CertificateDrop:
		return j.propose(ctx, state.RecordCertificate{Certificate: j.Have, Drop: true})
	case plan.CertificateCleanUp:
		defer j.records.Lock(txtRecord(j.host))()
		return j.cleanUp(ctx)
	case plan.CertificateCheckDNS:
		return j.checkDNS(ctx)
	case plan.CertificateObtain:
		return j.obtain(ctx)
	case plan.CertificateAsk:
		return j.askWindow(ctx)
	case plan.CertificateWait:
	}
	return nil
}

// record fails if anybody else has changed the record. That ends the step of a deposed leader.
func (j *job) record(ctx context.Context, c state.Certificate) error {
	if ctx.Err() != nil || reflect.DeepEqual(c, j.Have) {
		return ctx.Err()
	}
	if err := j.propose(ctx, state.RecordCertificate{Certificate: c}); err != nil {
		return err
	}
	if j.Have = j.cfg.Known().Certificates.At(j.host); j.Have.Revision == c.Revision {
		return errInterrupted // this node lags
	}
	return nil
}

// obtain makes one attempt, and records how it ended.
func (j *job) obtain(ctx context.Context) error {
	var issued state.IssuedCertificate
	var err error
	switch j.Need.Source {
	case state.FromACME:
		issued, err = j.order(ctx)
	case state.FromLocalCA:
		issued, err = j.signLocally(ctx)
	case state.FromSecrets:
		issued, err = j.readSecrets()
	}
	j.Now = time.Now()
	if errors.Is(err, errInterrupted) {
		return err
	} else if err != nil {
		return j.fail(ctx, err)
	}
	if err := j.record(ctx, j.WithIssued(issued)); err != nil {
		return err
	}
	j.emitf(api.EventCertificate, "%s has a certificate from %s, valid until %s", j.host, issued.Issuer, stamp(issued.NotAfter))
	return nil
}

func (j *job) fail(ctx context.Context, cause error) error {
	setback, _ := errors.AsType[*setbackError](as(plan.SetbackPassing, cause))
	reason := health.PlainText(cause.Error(), maxReason)
	if err := j.record(ctx, j.WithFailure(setback.kind, reason, setback.until)); err != nil {
		return err
	}
	j.emitf(api.EventCertificateFailed, "no new certificate could be obtained for %s: %s", j.host, reason)
	return nil
}

func (j *job) emitf(kind, format string, args ...any) {
	j.cfg.Emit(api.Event{Kind: kind, System: j.Have.System, Message: fmt.Sprintf(format, args...)})
}

// accept is the only way into State, for certificates of every source. It encodes the pair anew: the file with a chain may have
// the key too, and every node can read a chain.
func (j *job) accept(chain, key []byte) (issued state.IssuedCertificate, err error) {
	pair, err := validate(j.host, chain, key, time.Now())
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
	issued.Key, err = j.seal(key, forHost(j.host))
	return issued, err
}

func (j *job) readSecrets() (issued state.IssuedCertificate, err error) {
	names := j.Need.Ingress.TLS
	chain, noChain := j.secret(names.Certificate)
	key, noKey := j.secret(names.Key)
	if err := cmp.Or(noChain, noKey); err != nil {
		return issued, err
	}
	if issued, err = j.accept(chain, key); err != nil {
		return issued, as(plan.SetbackInput, fmt.Errorf("secrets %s and %s: %w", names.Certificate, names.Key, err))
	}
	return issued, nil
}

func (j *job) secret(name string) ([]byte, error) {
	value, ok := secrets.NewestValue(j.s.Secrets.At(state.SecretKey(j.Have.System, name)), j.keys)
	if !ok {
		return nil, as(plan.SetbackInput, fmt.Errorf("secret %s is not set, or cannot be read any more", name))
	}
	return value, nil
}
