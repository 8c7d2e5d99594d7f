/* errors.c - what went wrong with a transfer, in words for a person and as a code.
 *
 * libcurl's result alone says too little: "could not connect" is also what a full table of
 * descriptors gives, and one broken handshake looks like another.  The system's own error number,
 * the times at which the steps were reached and OpenSSL's text tell the causes apart.
 * SPDX-License-Identifier: MIT
 */
#include "crypto/crypto.h"
#include "http/http.h"
#include "runtime/core.h"

#include <errno.h>
#include <openssl/err.h>
#include <openssl/sslerr.h>
#include <openssl/x509_vfy.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

void http_redact(const char *url, char *out, size_t n)
{
	const char *host = strstr(url, "://");
	size_t authority = host ? strcspn(host + 3, "/?#") : 0;
	const char *at = host ? memrchr(host + 3, '@', authority) : NULL;

	const char *rest = at ? at + 1 : host ? host + 3 : url;

	snprintf(out, n, "%.*s%.*s", host ? (int)(host + 3 - url) : 0, url,
	    (int)strcspn(rest, "?#"), rest);
}

static const char *explain_connect(const struct transfer *t, char *why, size_t n)
{
	switch (t->os_errno) {
	case ECONNREFUSED:
		fit(why, n, "connection refused");
		return "refused";
	case EHOSTUNREACH:
	case ENETUNREACH:
		fit(why, n, "no route to host");
		return "unreachable";
	case EMFILE:
	case ENFILE:
	case ENOBUFS:
	case ENOMEM:
		fit(why, n, "cannot open a socket on the local node: %s",
		    strerror((int)t->os_errno));
		return "io";
	case ETIMEDOUT:
		fit(why, n, "connection failed: %s", strerror(ETIMEDOUT));
		return "timeout";
	case 0:
		fit(why, n, "connection failed: %s", *t->error ? t->error : "unknown error");
		return "unreachable";
	default:
		fit(why, n, "connection failed: %s", strerror((int)t->os_errno));
		return "unreachable";
	}
}

static bool uses_tls(const struct transfer *t)
{
	char *scheme = NULL;

	curl_easy_getinfo(t->easy, CURLINFO_SCHEME, &scheme);
	return scheme && strcasecmp(scheme, "https") == 0;
}

/* Whether the handshake of TLS was done. libcurl has no time for that of a reused connection. */
static bool secured(const struct transfer *t)
{
	curl_off_t at = 0;

	curl_easy_getinfo(t->easy, CURLINFO_APPCONNECT_TIME_T, &at);
	return at != 0 || (t->sent && uses_tls(t));
}

static const char *explain_timeout(const struct transfer *t, char *why, size_t n)
{
	curl_off_t total = 0;
	char limit[32];

	curl_easy_getinfo(t->easy, CURLINFO_TOTAL_TIME_T, &total);
	double s = (double)total / 1e6;
	/* A process that lacks CPU time notices a timeout late. */
	if (t->timeout > 0 && s > t->timeout)
		s = t->timeout;
	if (!t->connected && s > t->connect_timeout)
		s = t->connect_timeout;
	snprintf(limit, sizeof limit, s < 1 ? "%.1g s" : "%.0f s", s); /* not to change each time */
	if (strstr(t->error, "Resolving timed out"))
		fit(why, n, "DNS lookup timed out after %s", limit);
	else if (!t->connected)
		fit(why, n, "connection timed out after %s", limit);
	else if (uses_tls(t) && !secured(t))
		fit(why, n, "connected, but no TLS handshake within %s", limit);
	else if (t->head.n)
		fit(why, n, "connected, but the response was not complete within %s", limit);
	else
		fit(why, n, "connected, but no response within %s", limit);
	return "timeout";
}

/* OpenSSL's error, of which libcurl's message gives the number ("error:0A00010B:..."), else 0. */
static unsigned long openssl_error(const struct transfer *t)
{
	for (const char *s = t->error; (s = strstr(s, "error:"));) {
		s += strlen("error:");
		if (strspn(s, "0123456789ABCDEF") == 8)
			return strtoul(s, NULL, 16);
	}
	return 0;
}

/* What says most: OpenSSL's reason, or libcurl's message. */
static const char *reason(const struct transfer *t)
{
	unsigned long error = openssl_error(t);

	return error ? crypto_reason(error) : *t->error ? t->error : curl_easy_strerror(t->result);
}

static void explain_refusal(const struct transfer *t, const char *alert, char *why, size_t n)
{
	if (t->tls->cert)
		fit(why, n,
		    "the server refused the client certificate %s (%s); check its expiry date, "
		    "issuing CA and key usage",
		    t->tls->cert, alert);
	else
		fit(why, n,
		    "the server refused a connection without a client certificate (%s); configure "
		    "a client certificate and key",
		    alert);
}

static bool is_refusal(const char *text)
{
	return strstr(text, "alert") &&
	       (strstr(text, "certificate") || strstr(text, "unknown ca") ||
		   strstr(text, "handshake failure"));
}

/* A broken handshake, or a connection that broke when the server had seen our certificate. */
static const char *explain_tls(const struct transfer *t, char *why, size_t n)
{
	const char *text = reason(t);

	if (strstr(text, "wrong version number") || strstr(text, "packet length too long") ||
	    strstr(text, "http request"))
		fit(why, n,
		    "the server does not speak TLS; check whether the URL should begin with "
		    "http://");
	else if (is_refusal(text))
		explain_refusal(t, text, why, n);
	else if (strstr(text, "alert"))
		fit(why, n, "the server aborted the TLS connection (%s); check the server's log",
		    text);
	else if (strstr(text, "SYSCALL") || strstr(text, "reset by peer") ||
		 strstr(text, "unexpected eof")) /* now this, now that */
		fit(why, n,
		    "the server closed the connection during the TLS handshake; check that it has "
		    "TLS enabled");
	else
		fit(why, n, "the TLS handshake failed (%s); check the server's TLS settings", text);
	return "tls";
}

static const char *explain_verify(const struct transfer *t, char *why, size_t n)
{
	long verified = X509_V_OK;

	curl_easy_getinfo(t->easy, CURLINFO_SSL_VERIFYRESULT, &verified);
	if (*t->thumbprint)
		fit(why, n,
		    "the server's certificate does not match the pinned `thumbprint` (got SHA-256 "
		    "thumbprint %s); check whether the certificate was replaced",
		    t->thumbprint);
	else if (verified == X509_V_ERR_CERT_HAS_EXPIRED ||
		 verified == X509_V_ERR_CERT_NOT_YET_VALID)
		fit(why, n, "the server's certificate is not trusted: %s",
		    X509_verify_cert_error_string(verified));
	else if (verified == X509_V_ERR_INVALID_CA || verified == X509_V_ERR_INVALID_PURPOSE ||
		 verified == X509_V_ERR_KEYUSAGE_NO_CERTSIGN ||
		 verified == X509_V_ERR_PATH_LENGTH_EXCEEDED)
		fit(why, n,
		    "the server's certificate, or a CA certificate in its chain, does not allow "
		    "this use: %s",
		    X509_verify_cert_error_string(verified));
	else if (verified != X509_V_OK && verified != X509_V_ERR_UNSPECIFIED)
		fit(why, n, "the server's certificate is not trusted by any CA in %s: %s",
		    t->tls->ca ? t->tls->ca : "the system CA store",
		    X509_verify_cert_error_string(verified));
	else if (strstr(t->error, "target ") && strchr(t->error, '\''))
		fit(why, n,
		    "the server's certificate does not match the host name %s; reissue the "
		    "certificate with that name as a SAN",
		    strrchr(t->error, ' ') + 1);
	else
		fit(why, n, "the server's certificate failed verification: %s", reason(t));
	return "tls";
}

/* Whether a local certificate, key or CA file cannot be used.  Since 8.16, libcurl reports a key
 * that it cannot load as a bad argument. */
static bool has_unusable_file(const struct transfer *t)
{
	return t->result == CURLE_SSL_CERTPROBLEM || t->result == CURLE_SSL_CACERT_BADFILE ||
	       (t->result == CURLE_BAD_FUNCTION_ARGUMENT && strstr(t->error, "private key"));
}

static const char *explain_file(const struct transfer *t, char *why, size_t n)
{
	if (t->result == CURLE_SSL_CACERT_BADFILE && !t->tls->ca)
		fit(why, n,
		    "cannot load CA certificates from the system CA store; check that the "
		    "ca-certificates package is installed");
	else if (t->result == CURLE_SSL_CACERT_BADFILE)
		fit(why, n,
		    "cannot load CA certificates from %s; check that the file exists, is readable "
		    "and is in PEM format",
		    t->tls->ca);
	else
		fit(why, n, "cannot use the certificate %s with the key %s: %s",
		    t->tls->cert ? t->tls->cert : "(none)", t->tls->key ? t->tls->key : "(none)",
		    reason(t));
	return "tls";
}

/* What may be behind a connection that ended before there was an answer.  A client certificate is
 * refused after the handshake is done for us; etcd looks up its names, and drops a peer that comes
 * from elsewhere, without a word. */
static const char *suspicion(const struct transfer *t)
{
	if (!secured(t))
		return "; either the server has just stopped, or the URL should begin with "
		       "https://";
	if (!t->tls->cert)
		return "; check whether the server requires a client certificate";
	if (t->peer)
		return "; the server may have refused this node's certificate, which must list "
		       "this node's IP address as a SAN";
	return "; the server may have refused this node's certificate, so check the server's log";
}

static const char *explain_broken(const struct transfer *t, char *why, size_t n)
{
	unsigned long error = openssl_error(t);
	bool tls = ERR_GET_LIB(error) == ERR_LIB_SSL;
	/* The server ended without the farewell of TLS, which newer libraries tell. */
	bool ended =
	    tls && secured(t) && ERR_GET_REASON(error) == SSL_R_UNEXPECTED_EOF_WHILE_READING;
	curl_off_t received = 0; /* t->body lacks what a stream's reader has taken */

	curl_easy_getinfo(t->easy, CURLINFO_SIZE_DOWNLOAD_T, &received);
	if (tls && !ended)
		return explain_tls(t, why, n);
	if (t->result == CURLE_GOT_NOTHING || (ended && !t->head.n))
		fit(why, n, "the connection was closed without a response%s", suspicion(t));
	else if (t->result == CURLE_PARTIAL_FILE || ended)
		fit(why, n, "response truncated after %lld bytes: the connection was closed early",
		    (long long)received);
	else if (strstr(t->error, "reset by peer") || strstr(t->error, "getpeername"))
		fit(why, n, "the connection was reset%s", suspicion(t));
	else
		fit(why, n, "connection lost: %s", reason(t));
	return "http";
}

const char *http_tls_failure(const struct transfer *t)
{
	long verified = X509_V_OK;

	if (t->result == CURLE_PEER_FAILED_VERIFICATION) {
		curl_easy_getinfo(t->easy, CURLINFO_SSL_VERIFYRESULT, &verified);
		bool foreign = verified == X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY ||
			       verified == X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN ||
			       verified == X509_V_ERR_CERT_SIGNATURE_FAILURE;
		return foreign ? "untrusted" : "invalid";
	}
	if (is_refusal(reason(t)))
		return "refused";
	if (has_unusable_file(t) || strstr(reason(t), "alert"))
		return "failed";
	return secured(t) && !t->head.n && t->result != CURLE_OPERATION_TIMEDOUT ? "closed" : NULL;
}

const char *http_explain(const struct transfer *t, char *why, size_t n)
{
	if (t->overflow) {
		fit(why, n, "the response is larger than %zu bytes, the limit for this request",
		    t->limit);
		return "http";
	}
	if (has_unusable_file(t))
		return explain_file(t, why, n);
	switch (t->result) {
	case CURLE_COULDNT_CONNECT:
		return explain_connect(t, why, n);
	case CURLE_OPERATION_TIMEDOUT:
		return explain_timeout(t, why, n);
	case CURLE_COULDNT_RESOLVE_HOST:
	case CURLE_COULDNT_RESOLVE_PROXY:
		fit(why, n, "%s", reason(t));
		return "dns";
	case CURLE_PEER_FAILED_VERIFICATION:
		return explain_verify(t, why, n);
	case CURLE_SSL_CONNECT_ERROR:
		return explain_tls(t, why, n);
	case CURLE_URL_MALFORMAT:
		fit(why, n, "malformed URL");
		return "usage";
	case CURLE_UNSUPPORTED_PROTOCOL:
		if (!t->sockets) {
			fit(why, n, "unsupported URL scheme: only http and https are supported");
			return "usage";
		} /* fallthrough */
	case CURLE_WEIRD_SERVER_REPLY:
		fit(why, n,
		    "the response is not HTTP; check whether the URL should begin with https://");
		return "http";
	case CURLE_OUT_OF_MEMORY:
	case CURLE_WRITE_ERROR:
		fit(why, n, "out of memory on this node");
		return "io";
	default:
		return explain_broken(t, why, n);
	}
}
