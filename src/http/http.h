/* http.h - one libcurl transfer, for C callers; TLS is set up here and nowhere else.
 * SPDX-License-Identifier: MIT
 */
#ifndef EB_HTTP_H
#define EB_HTTP_H

#include <curl/curl.h>
#include <lua.h>
#include <openssl/types.h>
#include <stdbool.h>
#include <stddef.h>

#define HTTP_LIMIT ((size_t)16 << 20) /* bytes, unless told otherwise */

struct buf {
	char *s; /* NUL-terminated once anything was kept */
	size_t n, room;
};

struct tls { /* file names borrowed until http_end; NULL: default */
	const char *ca, *cert, *key;
	const char *thumbprint; /* of the one certificate that the server may have, see http_pin */
	bool insecure;          /* do not verify */
};

/* libcurl repeats a request if a reused connection turns out to be dead, so a request that changes
 * something must not have REUSE_ANY. */
enum reuse {
	REUSE_OWN,  /* a new connection, which stays open for http_again */
	REUSE_NONE, /* a new connection, for one request */
	REUSE_ANY,  /* any idle connection */
	REUSE_ONCE, /* a recently used connection; the request fails instead of being repeated */
};

struct transfer {
	struct pool *pool;
	struct socket *watched; /* see pool.c */
	CURL *easy;
	struct curl_slist *headers;
	const struct tls *tls;
	struct buf head, body;           /* head: of the last response alone */
	size_t limit;                    /* bytes of head and of body each */
	double connect_timeout, timeout; /* seconds; a stream has no timeout, which is 0 */
	CURLcode result;
	long status;          /* of the response, 0 without one */
	long os_errno;        /* of the failed connect, 0 when the system did not say */
	int sockets;          /* opened on the way; with several, os_errno is that of the last */
	curl_socket_t socket; /* the last of them */
	bool connecting;      /* the kernel still waited for a reply to its SYN when last asked */
	bool connected;       /* TCP is; libcurl tells only when TLS is too */
	bool headed;          /* the empty line after the head has come */
	bool sent;            /* a request may have reached the server on this connection */
	bool added, overflow;
	bool peer;        /* the server is etcd's peer port */
	bool paused;      /* a stream that waits for its reader */
	enum reuse reuse; /* set before http_begin */
	char error[CURL_ERROR_SIZE];
	char thumbprint[3 * 32]; /* SHA-256 of a certificate that was not the one expected */
	void (*finished)(struct transfer *t); /* never calls Lua */
	void (*came)(struct transfer *t); /* of a stream: something is in body; never calls Lua */
};

/* Make the easy handle of a zeroed transfer with this program's defaults; url is copied.  Returns
 * false when out of memory.  The caller sets `limit` and the deadline, then calls http_start. */
bool http_begin(struct transfer *t, const char *url, const struct tls *tls);
/* Append a header line; false when out of memory. */
bool http_header(struct transfer *t, const char *line);

/* From now on transfers to that host and port connect to the address instead.  False for want of
 * memory. */
bool http_lead(const char *host, long port, const char *address);
/* Seconds for the connection, TLS included, and for the whole transfer. */
void http_deadline(struct transfer *t, double connect, double total);
/* Make a stream of it, whose body is taken out as it comes: no time is set for the whole, but for
 * the seconds in which nothing comes. */
void http_stream(struct transfer *t, void (*came)(struct transfer *t), double silence);
/* Give the transfer to the loop; finished is called once. */
bool http_start(struct transfer *t);
/* Make a finished transfer ready for another request on the same connection: GET, or POST of a
 * body that is borrowed. */
bool http_again(struct transfer *t, const char *url, const char *body);
/* Take what has come of a stream's body out of it, and let more come. */
void http_taken(struct transfer *t);
/* If argument `arg` is an HttpStream, exchanges what has come of its body for the buffer `spare`,
 * whose contents are dropped, and returns true. */
bool http_swap_body(lua_State *L, int arg, struct buf *spare);
/* Withdraw and free; on a zeroed transfer does nothing. */
void http_end(struct transfer *t);
/* The value of a header of the response, its length in *n; NULL without one. */
const char *http_field(const struct transfer *t, const char *name, size_t *n);
/* One line of a head: its name ends at *colon (NULL without one), its value at *end; returns the
 * next, NULL at the end. */
const char *http_split(const char *s, const char **colon, const char **value, const char **end);
/* The code of the closed list for a failed transfer, and its reason in words in why[n]. */
const char *http_explain(const struct transfer *t, char *why, size_t n);
/* How certificates made a transfer fail, as the `kind` of TlsFailure in lua/types.lua; or NULL. */
const char *http_tls_failure(const struct transfer *t);
/* Copy a URL without its user, its password and its query. */
void http_redact(const char *url, char *out, size_t n);

/* Take the server's certificate if it is the one of tls->thumbprint, whoever signed it and whatever
 * its name, and no other. */
void http_pin(struct transfer *t, SSL_CTX *ctx);

/* Read the Tls at o[key]; what it borrows stays on the stack.  Raises when it is none. */
void http_tls(lua_State *L, int o, const char *key, struct tls *tls);

/* Keeps idle connections and parsed CA files until the matching http_release. */
void http_hold(void);
void http_release(void);

/* Later transfers get new connections, TLS sessions and DNS lookups. */
void http_forget(void);

/* How many more may be begun before connections have to wait for each other. */
size_t http_room(void);

#endif
