package s3

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"

	"github.com/minio/minio-go/v7"

	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/mailbox"
)

var errGateway = errors.New("the answer is not that of an object store")

// failure wraps an error of the object store in a *mailbox.Error of kind Unavailable. The mail is
// intact, but some clients take NO for an empty message, and delete it.
func failure(op string, err error) error {
	if err == nil {
		return nil
	}
	text := ""
	resp := response(err)
	if resp.StatusCode == http.StatusNotFound && !fromObjectStore(resp) {
		err = fmt.Errorf("%w (status 404): %w", errGateway, err)
	}
	if resp.StatusCode == http.StatusInsufficientStorage {
		text = "the disk is full"
	}
	return &mailbox.Error{Kind: mailbox.Unavailable, Op: op, Text: text, Err: fmt.Errorf("blob/s3: %w", err)}
}

// refusesToken reports whether an error code blames the credentials of a role. The next ones may work.
func refusesToken(code string) bool {
	switch code {
	case "ExpiredToken", "ExpiredTokenException", "InvalidToken", "InvalidTokenId", "TokenRefreshRequired", "InvalidAccessKeyId":
		return true
	}
	return false
}

// refusesObject reports whether the object store works, but will not send this object.
func refusesObject(resp minio.ErrorResponse) bool {
	refused := resp.StatusCode == http.StatusBadRequest || resp.StatusCode == http.StatusForbidden
	return refused && fromObjectStore(resp) && !refusesToken(resp.Code) && resp.Code != "RequestTimeout"
}

// refusesAuthorization reports whether a status 400 blames the key or the signature, like a 403. Object
// stores differ in which of the two they send.
func refusesAuthorization(resp minio.ErrorResponse) bool {
	switch resp.Code {
	case "AccessDenied", "InvalidAccessKeyId", "SignatureDoesNotMatch", "InvalidSecurity",
		"AuthorizationHeaderMalformed", "AuthorizationQueryParametersError", "CredentialsNotSupported",
		"MissingSecurityHeader", "MissingSecurityElement", "MalformedSecurityHeader":
		return resp.StatusCode == http.StatusBadRequest
	}
	return false
}

// response returns the server's error response in err's tree, or the zero ErrorResponse.
// minio.ToErrorResponse does not unwrap errors.
func response(err error) minio.ErrorResponse {
	resp, _ := errors.AsType[minio.ErrorResponse](err)
	return resp
}

// fromObjectStore reports whether the object store has sent an error response. For the answer of a
// gateway, package minio invents a code: any 404 becomes NoSuchKey or NoSuchBucket.
func fromObjectStore(resp minio.ErrorResponse) bool {
	return resp.XMLName.Local == "Error" || resp.RequestID != ""
}

// answered reports whether the object store itself has answered with this error code.
func answered(err error, code string) bool {
	resp := response(err)
	return resp.Code == code && fromObjectStore(resp)
}

// readFailure is failure for a request that reads a blob, which may be missing.
func readFailure(op string, err error) error {
	if answered(err, minio.NoSuchKey) {
		return &mailbox.Error{Kind: mailbox.NonExistent, Op: op, Err: fmt.Errorf("blob/s3: %w", err)}
	}
	if resp := response(err); refusesObject(resp) {
		err = fmt.Errorf("%w (%s): %w", blob.ErrRefused, resp.Code, err)
	}
	return failure(op, err)
}

// Refused reports whether Open has failed because the server refuses this node, or because this
// node does not trust the server's certificate. Unlike an outage, such a fault does not end by
// itself.
func Refused(err error) bool {
	resp := response(err)
	denied := resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusForbidden
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	return untrusted || denied || refusesAuthorization(resp)
}
