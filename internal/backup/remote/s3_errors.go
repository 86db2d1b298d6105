package remote

import (
	"cmp"
	"crypto/tls"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
)

// maxClockSkew is the difference of clocks at which S3 refuses requests.
const maxClockSkew = 15 * time.Minute

// explain wraps an error of the S3 library in its cause, and says what to do.
func (b *bucket) explain(err error) error {
	if err == nil {
		return nil
	}
	if answer, ok := errors.AsType[minio.ErrorResponse](err); ok {
		cause := causeOf(answer)
		if errors.Is(cause, ErrNotFound) {
			return cause
		}
		if strings.HasPrefix(answer.Code, strconv.Itoa(answer.StatusCode)) && !busy(answer.StatusCode) { // the body was no error of S3
			return fmt.Errorf("%w: the server answers %.60q, which is not an S3 response; is the endpoint the address of the S3 API?", cause, answer.Code)
		}
		return fmt.Errorf("%w: the server says %.200q%s", cause, answer.Code+": "+answer.Message, b.advice(cause, answer))
	}
	if otherDocument(err) {
		return fmt.Errorf("%w: the server does not answer as S3 does (%w); is the endpoint the address of the S3 API?", ErrUnavailable, err)
	}
	if request, ok := errors.AsType[*url.Error](err); ok {
		err = request.Err
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return fmt.Errorf("%w: %w; give a private CA with --ca-file", ErrUntrusted, err)
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok || errors.Is(err, http.ErrSchemeMismatch) {
		plain := b.url
		plain.Endpoint = strings.Replace(plain.Endpoint, "https:", "http:", 1)
		return fmt.Errorf("%w: the server does not speak TLS; to connect without TLS, write '%s'", ErrUntrusted, plain)
	}
	return fmt.Errorf("%w: %w", ErrUnavailable, err)
}

var errRefused = errors.New("the request was refused")

func causeOf(answer minio.ErrorResponse) error {
	switch answer.Code {
	case "NoSuchKey", "NoSuchVersion":
		return ErrNotFound
	case "NoSuchBucket":
		return ErrMissing
	case "InvalidAccessKeyId", "SignatureDoesNotMatch", "ExpiredToken", "InvalidToken", "InvalidTokenId":
		return ErrLogin
	case "RequestTimeTooSkewed":
		return ErrClockSkew
	case "RequestTimeout", "SlowDown", "OperationAborted", "BadDigest", "IncompleteBody": // the last two: damage on the way
		return ErrUnavailable
	}
	text := strings.ToLower(answer.Code + " " + answer.Message)
	switch status := answer.StatusCode; {
	case status == http.StatusTooManyRequests || status == http.StatusRequestTimeout:
		return ErrUnavailable
	case namesTrafficCap(text):
		return ErrCapped
	// S3 itself is never full, so there is no common code.
	case status == http.StatusInsufficientStorage || strings.Contains(text, "quota") && strings.Contains(text, "exceed") ||
		strings.Contains(text, "storage cap") || strings.Contains(text, "cap exceeded") || strings.Contains(text, "no space left"):
		return ErrFull
	case status == http.StatusUnauthorized:
		return ErrLogin
	case status == http.StatusForbidden:
		return ErrDenied
	case status == http.StatusNotImplemented || status == http.StatusMethodNotAllowed:
		return ErrUnsupported
	case status >= http.StatusInternalServerError:
		return ErrUnavailable
	}
	return errRefused
}

func namesTrafficCap(text string) bool {
	has := func(word string) bool { return strings.Contains(text, word) }
	isLimit := has("exceed") && slices.ContainsFunc([]string{"cap", "quota", "limit"}, has)
	return isLimit && slices.ContainsFunc([]string{"download", "bandwidth", "egress", "traffic", "transaction"}, has)
}

func (b *bucket) advice(cause error, answer minio.ErrorResponse) string {
	switch {
	case errors.Is(cause, ErrLogin) && b.url.Endpoint == "":
		return "; the request went to AWS: for another provider add ?endpoint=https://HOST to the URL"
	case errors.Is(cause, ErrLogin):
		return "; check the access key and its secret"
	case errors.Is(cause, ErrCapped):
		return "; raise the cap at the provider, or wait until it is reset"
	case errors.Is(cause, ErrClockSkew):
		return "; set the clock, and keep it synchronised with NTP"
	case errors.Is(cause, errRefused) && validName(answer.Region) && answer.Region != cmp.Or(b.url.Region, answer.Region):
		return "; the bucket needs region=" + answer.Region + " in the URL"
	}
	return ""
}

// refused reports whether the server has understood a request and said no.
func refused(err error) bool {
	return errors.Is(err, ErrDenied) || errors.Is(err, ErrUnsupported) || errors.Is(err, errRefused)
}

// otherDocument reports whether the server has answered with another document: some list the bucket for a query that they do not know.
func otherDocument(err error) bool {
	_, ok := errors.AsType[xml.UnmarshalError](err)
	return ok
}
