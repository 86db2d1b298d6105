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

// maxClockSkew is the clock difference between client and server at which S3 refuses requests.
const maxClockSkew = 15 * time.Minute

// classifyError wraps an error of the S3 library in the matching cause, such as ErrLogin, and adds advice for the user.
func (b *s3Backend) classifyError(err error) error {
	if err == nil {
		return nil
	}
	if answer, ok := errors.AsType[minio.ErrorResponse](err); ok {
		cause := causeOfS3Error(answer)
		if errors.Is(cause, ErrNotFound) {
			return cause
		}
		if strings.HasPrefix(answer.Code, strconv.Itoa(answer.StatusCode)) && !isBusyStatus(answer.StatusCode) { // the response body was not an S3 error document
			return fmt.Errorf("%w: the server answers %.60q, which is not an S3 response; is the endpoint the address of the S3 API?", cause, answer.Code)
		}
		return fmt.Errorf("%w: the server says %.200q%s", cause, answer.Code+": "+answer.Message, b.adviceForError(cause, answer))
	}
	if isUnexpectedXML(err) {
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

func causeOfS3Error(answer minio.ErrorResponse) error {
	switch answer.Code {
	case "NoSuchKey", "NoSuchVersion":
		return ErrNotFound
	case "NoSuchBucket":
		return ErrMissing
	case "InvalidAccessKeyId", "SignatureDoesNotMatch", "ExpiredToken", "InvalidToken", "InvalidTokenId":
		return ErrLogin
	case "RequestTimeTooSkewed":
		return ErrClockSkew
	case "RequestTimeout", "SlowDown", "OperationAborted", "BadDigest", "IncompleteBody": // BadDigest and IncompleteBody mean that the data was corrupted in transit, so a retry may succeed
		return ErrUnavailable
	}
	text := strings.ToLower(answer.Code + " " + answer.Message)
	switch status := answer.StatusCode; {
	case status == http.StatusTooManyRequests || status == http.StatusRequestTimeout:
		return ErrUnavailable
	case mentionsTrafficCap(text):
		return ErrCapped
	// Recognize a full bucket by the error's text: AWS S3 is never full, so other providers have no standard error code for it.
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

func mentionsTrafficCap(text string) bool {
	has := func(word string) bool { return strings.Contains(text, word) }
	isLimit := has("exceed") && slices.ContainsFunc([]string{"cap", "quota", "limit"}, has)
	return isLimit && slices.ContainsFunc([]string{"download", "bandwidth", "egress", "traffic", "transaction"}, has)
}

func (b *s3Backend) adviceForError(cause error, answer minio.ErrorResponse) string {
	switch {
	case errors.Is(cause, ErrLogin) && b.url.Endpoint == "":
		return "; the request went to AWS: for another provider add ?endpoint=https://HOST to the URL"
	case errors.Is(cause, ErrLogin):
		return "; check the access key and its secret"
	case errors.Is(cause, ErrCapped):
		return "; raise the cap at the provider, or wait until it is reset"
	case errors.Is(cause, ErrClockSkew):
		return "; set the clock, and keep it synchronised with NTP"
	case errors.Is(cause, errRefused) && isValidObjectName(answer.Region) && answer.Region != cmp.Or(b.url.Region, answer.Region):
		return "; the bucket needs region=" + answer.Region + " in the URL"
	}
	return ""
}

func isRejectedByServer(err error) bool {
	return errors.Is(err, ErrDenied) || errors.Is(err, ErrUnsupported) || errors.Is(err, errRefused)
}

// isUnexpectedXML reports whether the server sent a different XML document than expected. Some servers answer unknown queries with a listing.
func isUnexpectedXML(err error) bool {
	_, ok := errors.AsType[xml.UnmarshalError](err)
	return ok
}
