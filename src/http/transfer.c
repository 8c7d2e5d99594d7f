/* transfer.c - sets up one libcurl transfer and buffers its response.
 * SPDX-License-Identifier: MIT
 */
#include "http/ca.h"
#include "http/http.h"
#include "http/pool.h"
#include "os/path.h"
#include "runtime/core.h"
#include "runtime/loop.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <openssl/crypto.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/socket.h>
#include <unistd.h>

/* A stream that is AHEAD bytes ahead of its reader leaves the rest in the socket.  Pausing is the
 * last resort, because libcurl then buffers a whole HTTP/2 window in small allocations. */
#define AHEAD ((size_t)128 << 10)
#define PAUSE_AT ((size_t)896 << 10)
/* libcurl 7.88 reads HTTP/2 in pieces of 32 KiB.  With a smaller buffer, it leaves the end of a
 * response unprocessed until its next timer. */
#define READ_SIZE (64L << 10)
#define RECENT                                                                                     \
	5L /* seconds; a connection that was idle for longer may have been dropped silently */

static struct curl_slist *led; /* of http_lead; never freed, since transfers under way use them */

static bool keep(struct transfer *t, struct buf *b, const char *data, size_t n)
{
	if (n > t->limit - b->n) {
		t->overflow = true;
		return false;
	}
	if (b->n + n >= b->room) {
		size_t room = 2 * (b->n + n) + 256;
		char *s = realloc(b->s, room);
		if (!s)
			return false;
		b->s = s;
		b->room = room;
	}
	memcpy(b->s + b->n, data, n);
	b->n += n;
	b->s[b->n] = '\0';
	return true;
}

static size_t got_body(char *data, size_t size, size_t n, void *user)
{
	struct transfer *t = user;

	if (t->came && t->body.n >= PAUSE_AT) {
		t->paused = true;
		return CURL_WRITEFUNC_PAUSE; /* the same bytes come again */
	}
	if (!keep(t, &t->body, data, size * n))
		return 0;
	if (!t->came)
		return size * n;
	if (t->body.n >= AHEAD)
		pool_mute(t, true);
	t->came(t);
	return size * n;
}

static size_t got_header(char *data, size_t size, size_t n, void *user)
{
	struct transfer *t = user;

	if (size * n > 5 && memcmp(data, "HTTP/", 5) == 0) {
		t->head.n = 0; /* an interim response came before */
		t->headed = false;
	}
	t->headed = t->headed || *data == '\r' || *data == '\n'; /* trailers may follow */
	return keep(t, &t->head, data, size * n) ? size * n : 0;
}

/* libcurl does not report why a socket could not be made, and its own ones survive exec. */
static curl_socket_t open_socket(void *user, curlsocktype purpose, struct curl_sockaddr *a)
{
	struct transfer *t = user;

	(void)purpose;
	if (t->sent && t->reuse == REUSE_ONCE)
		return CURL_SOCKET_BAD;
	t->connected = t->sent = false; /* a reused connection may have died */
	int fd = socket(a->family, a->socktype | SOCK_CLOEXEC, a->protocol);
	t->os_errno = fd < 0 ? errno : 0;
	t->socket = fd;
	t->sockets++;
	return fd < 0 ? CURL_SOCKET_BAD : fd;
}

/* libcurl calls this whenever it has a connection and is about to send the request. Its timers
 * cannot replace this: for a reused connection, they differ between releases. */
/* NOLINTNEXTLINE(readability-non-const-parameter): libcurl defines the signature */
static int before_send(void *user, char *remote, char *local, int remote_port, int local_port)
{
	struct transfer *t = user;

	(void)remote, (void)local, (void)remote_port, (void)local_port;
	if (t->sent && t->reuse == REUSE_ONCE)
		return CURL_PREREQFUNC_ABORT;
	t->connected = t->sent = true;
	return CURL_PREREQFUNC_OK;
}

static struct ca_store ca_store_for(const struct tls *tls)
{
	if (tls->insecure || tls->thumbprint)
		return (struct ca_store){ 0 };
	if (tls->ca)
		return ca_file_store(tls->ca);
	return ca_system_store();
}

/* libcurl has one callback for the handshakes with an HTTPS proxy and with the server.  It marks
 * the proxy as unverified before the first, and has a response to CONNECT before the second. */
static bool is_proxy_handshake(CURL *easy)
{
	long unverified = 0, status = 0;

	curl_easy_getinfo(easy, CURLINFO_PROXY_SSL_VERIFYRESULT, &unverified);
	curl_easy_getinfo(easy, CURLINFO_HTTP_CONNECTCODE, &status);
	return unverified && !status;
}

static CURLcode before_handshake(CURL *easy, void *ctx, void *user)
{
	struct transfer *t = user;

	if (is_proxy_handshake(easy) || !(t->tls->ca || t->tls->thumbprint || t->tls->insecure))
		ca_fallback_enable(ctx);
	else if (t->tls->thumbprint)
		http_pin(t, ctx);
	return CURLE_OK;
}

/* libcurl would follow any user's link to the key.  One that cannot be read fails the handshake. */
static void pass_key(CURL *easy, const char *path)
{
	char pem[1 << 16] = "";
	int fd = path_open(path, O_RDONLY | O_NONBLOCK, NULL);
	ssize_t n = fd < 0 ? -1 : read(fd, pem, sizeof pem);
	struct curl_blob key = { pem, n > 0 ? (size_t)n : 1, CURL_BLOB_COPY };

	close_fd(&fd);
	curl_easy_setopt(easy, CURLOPT_SSLKEY_BLOB, &key);
	OPENSSL_cleanse(pem, key.len);
}

static void set_tls(CURL *easy, const struct tls *tls, struct ca_store ca)
{
	curl_easy_setopt(easy, CURLOPT_CAINFO, ca.file);
	curl_easy_setopt(easy, CURLOPT_CAPATH, ca.directory);
	curl_easy_setopt(easy, CURLOPT_SSLVERSION, (long)CURL_SSLVERSION_TLSv1_2);
	curl_easy_setopt(easy, CURLOPT_SSL_VERIFYPEER, tls->insecure ? 0L : 1L);
	curl_easy_setopt(easy, CURLOPT_SSL_VERIFYHOST, tls->insecure || tls->thumbprint ? 0L : 2L);
	if (!tls->cert)
		return;
	curl_easy_setopt(easy, CURLOPT_SSLCERT, tls->cert);
	const char *key = tls->key ? tls->key : tls->cert;
	if (path_writer(key).uid)
		pass_key(easy, key);
	else
		curl_easy_setopt(easy, CURLOPT_SSLKEY, tls->key);
	curl_easy_setopt(easy, CURLOPT_KEYPASSWD, ""); /* or OpenSSL asks on the terminal */
}

static void set_reuse(struct transfer *t)
{
	bool fresh = t->reuse == REUSE_OWN || t->reuse == REUSE_NONE;

	curl_easy_setopt(t->easy, CURLOPT_FRESH_CONNECT, (long)fresh);
	curl_easy_setopt(t->easy, CURLOPT_FORBID_REUSE, (long)(t->reuse == REUSE_NONE));
	curl_easy_setopt(t->easy, CURLOPT_SSL_SESSIONID_CACHE, (long)(t->reuse != REUSE_NONE));
	if (t->reuse == REUSE_ONCE)
		curl_easy_setopt(t->easy, CURLOPT_MAXAGE_CONN, RECENT);
	curl_easy_setopt(t->easy, CURLOPT_PREREQFUNCTION, before_send);
	curl_easy_setopt(t->easy, CURLOPT_PREREQDATA, t);
}

bool http_begin(struct transfer *t, const char *url, const struct tls *tls)
{
	bool secure = strncasecmp(url, "http:", 5) != 0;

	t->tls = tls;
	struct ca_store ca = secure ? ca_store_for(t->tls) : (struct ca_store){ 0 };
	if (!(t->pool = pool_acquire(ca.file, tls->thumbprint, t->reuse != REUSE_OWN)))
		return false;
	if (!(t->easy = curl_easy_init())) {
		pool_release(t->pool);
		return false;
	}
	loop_alive.transfers++;
	t->socket = CURL_SOCKET_BAD;
	curl_easy_setopt(t->easy, CURLOPT_PRIVATE, t);
	curl_easy_setopt(t->easy, CURLOPT_ERRORBUFFER, t->error);
	curl_easy_setopt(t->easy, CURLOPT_NOSIGNAL, 1L);
	/* else the end of a transfer waits, and everything with it, for a resolver that hangs */
	curl_easy_setopt(t->easy, CURLOPT_QUICK_EXIT, 1L);
	curl_easy_setopt(t->easy, CURLOPT_PROTOCOLS_STR, "http,https");
	curl_easy_setopt(t->easy, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
	curl_easy_setopt(t->easy, CURLOPT_USERAGENT, "etcd-bootstrap/" VERSION);
	curl_easy_setopt(t->easy, CURLOPT_PROXY, "");
	/* Expiry scans the whole cache after each transfer, which a large probe cannot afford. */
	curl_easy_setopt(t->easy, CURLOPT_DNS_CACHE_TIMEOUT, -1L);
	curl_easy_setopt(t->easy, CURLOPT_SUPPRESS_CONNECT_HEADERS, 1L);
	curl_easy_setopt(t->easy, CURLOPT_OPENSOCKETFUNCTION, open_socket);
	curl_easy_setopt(t->easy, CURLOPT_OPENSOCKETDATA, t);
	curl_easy_setopt(t->easy, CURLOPT_WRITEFUNCTION, got_body);
	curl_easy_setopt(t->easy, CURLOPT_WRITEDATA, t);
	curl_easy_setopt(t->easy, CURLOPT_HEADERFUNCTION, got_header);
	curl_easy_setopt(t->easy, CURLOPT_HEADERDATA, t);
	curl_easy_setopt(t->easy, CURLOPT_CONNECT_TO, led);
	curl_easy_setopt(t->easy, CURLOPT_SSL_CTX_FUNCTION, before_handshake);
	curl_easy_setopt(t->easy, CURLOPT_SSL_CTX_DATA, t);
	set_reuse(t);
	if (secure)
		set_tls(t->easy, t->tls, ca);
	return curl_easy_setopt(t->easy, CURLOPT_URL, url) == CURLE_OK;
}

bool http_lead(const char *host, long port, const char *address)
{
	char text[512];
	size_t from = (size_t)snprintf(text, sizeof text, "%s:%ld:", host, port);
	struct curl_slist *known = led;

	if (from >= sizeof text - INET6_ADDRSTRLEN - 4)
		return true; /* no such name can be resolved */
	snprintf(text + from, sizeof text - from, strchr(address, ':') ? "[%s]:" : "%s:", address);
	while (known && strncmp(known->data, text, from) != 0)
		known = known->next;
	struct curl_slist *entry = curl_slist_append(NULL, text);
	if (!entry)
		return false;
	if (known) { /* replaced, because libcurl looks past an entry with an empty address */
		char *former = known->data;
		known->data = entry->data;
		entry->data = former;
		curl_slist_free_all(entry);
	} else {
		entry->next = led;
		led = entry;
	}
	return true;
}

bool http_header(struct transfer *t, const char *line)
{
	struct curl_slist *list = curl_slist_append(t->headers, line);

	if (!list)
		return false;
	t->headers = list;
	return true;
}

/* Zero would mean libcurl's own defaults. */
static long milliseconds(double seconds)
{
	return seconds <= 0.001 ? 1 : seconds > 1e6 ? 1000000000 : (long)(seconds * 1000);
}

void http_deadline(struct transfer *t, double connect, double total)
{
	t->connect_timeout = connect;
	t->timeout = total;
	curl_easy_setopt(t->easy, CURLOPT_CONNECTTIMEOUT_MS, milliseconds(connect));
	curl_easy_setopt(t->easy, CURLOPT_TIMEOUT_MS, milliseconds(total));
}

void http_stream(struct transfer *t, void (*came)(struct transfer *t), double silence)
{
	t->came = came;
	t->timeout = 0;
	curl_easy_setopt(t->easy, CURLOPT_BUFFERSIZE, READ_SIZE);
	curl_easy_setopt(t->easy, CURLOPT_TIMEOUT_MS, 0L);
	curl_easy_setopt(t->easy, CURLOPT_LOW_SPEED_LIMIT, 1L);
	curl_easy_setopt(t->easy, CURLOPT_LOW_SPEED_TIME, milliseconds(silence) / 1000 + 1);
}

void http_taken(struct transfer *t)
{
	t->body.n = 0;
	pool_mute(t, false);
	if (!t->paused)
		return;
	t->paused = false;
	curl_easy_pause(t->easy, CURLPAUSE_CONT); /* may call got_body at once */
}

bool http_start(struct transfer *t)
{
	curl_easy_setopt(t->easy, CURLOPT_HTTPHEADER, t->headers);
	t->added = curl_multi_add_handle(pool_multi(t->pool), t->easy) == CURLM_OK;
	return t->added;
}

bool http_again(struct transfer *t, const char *url, const char *body)
{
	t->head.n = t->body.n = 0;
	t->status = t->os_errno = 0;
	t->sockets = 0;
	t->overflow = false;
	*t->error = '\0';
	curl_easy_setopt(t->easy, CURLOPT_FRESH_CONNECT, 0L);
	if (body)
		curl_easy_setopt(t->easy, CURLOPT_POSTFIELDS, body);
	else
		curl_easy_setopt(t->easy, CURLOPT_HTTPGET, 1L);
	return curl_easy_setopt(t->easy, CURLOPT_URL, url) == CURLE_OK;
}

void http_end(struct transfer *t)
{
	struct pool *pool = t->pool;

	if (!t->easy)
		return;
	if (t->added)
		curl_multi_remove_handle(pool_multi(pool), t->easy);
	curl_easy_cleanup(t->easy);
	curl_slist_free_all(t->headers);
	free(t->head.s);
	free(t->body.s);
	*t = (struct transfer){ 0 };
	loop_alive.transfers--;
	pool_release(pool);
}

const char *http_split(const char *s, const char **colon, const char **value, const char **end)
{
	const char *e = s ? strpbrk(s, "\r\n") : NULL;

	if (!e)
		return NULL;
	*end = e;
	*colon = memchr(s, ':', (size_t)(e - s));
	if (*colon)
		for (*value = *colon + 1; *value < e && (**value == ' ' || **value == '\t');)
			++*value;
	return e + strspn(e, "\r\n");
}

const char *http_field(const struct transfer *t, const char *name, size_t *n)
{
	const char *s = t->head.s, *colon, *value, *end, *next;

	for (; (next = http_split(s, &colon, &value, &end)); s = next)
		if (colon && (size_t)(colon - s) == strlen(name) &&
		    strncasecmp(s, name, strlen(name)) == 0) {
			*n = (size_t)(end - value);
			return value;
		}
	return NULL;
}
