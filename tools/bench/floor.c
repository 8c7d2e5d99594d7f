/* floor.c - floor METADATA EC2 GROUP AUTHORITIES: the least that a start on AWS has to ask, with
 * nothing around it: a token; who this machine is and what its role is called; the role's keys; the
 * machines of the group, over TLS; and the list of members at each of them.  The signature is fixed
 * text, which moto takes.
 * SPDX-License-Identifier: MIT
 */
#include <curl/curl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define MACHINES 50
#define ROLE "/latest/meta-data/iam/security-credentials/"

struct answer {
	char *text;
	size_t n;
};

static CURLM *multi;
static const char *authorities;

static size_t keep(char *data, size_t size, size_t n, void *user)
{
	struct answer *a = user;
	char *text = realloc(a->text, a->n + size * n + 1);

	if (!text)
		return 0;
	memcpy(text + a->n, data, size * n);
	a->text = text;
	a->n += size * n;
	text[a->n] = '\0';
	return size * n;
}

static CURL *ask(struct answer *a, struct curl_slist *headers, const char *base, const char *path)
{
	CURL *easy = curl_easy_init();
	char url[1024];

	snprintf(url, sizeof url, "%s%s", base, path);
	curl_easy_setopt(easy, CURLOPT_URL, url);
	curl_easy_setopt(easy, CURLOPT_HTTPHEADER, headers);
	curl_easy_setopt(easy, CURLOPT_CAINFO, authorities);
	curl_easy_setopt(easy, CURLOPT_CAPATH, NULL);
	curl_easy_setopt(easy, CURLOPT_WRITEFUNCTION, keep);
	curl_easy_setopt(easy, CURLOPT_WRITEDATA, a);
	curl_easy_setopt(easy, CURLOPT_TIMEOUT_MS, 2000L);
	curl_multi_add_handle(multi, easy);
	return easy;
}

static void wait_for_all(void)
{
	for (int running = 1; running;) {
		curl_multi_perform(multi, &running);
		if (running)
			curl_multi_poll(multi, NULL, 0, 1000, NULL);
	}
}

static struct curl_slist *one(const char *format, const char *value)
{
	char line[4096];

	snprintf(line, sizeof line, format, value);
	return curl_slist_append(NULL, line);
}

/* The machines of the group. */
static void ask_ec2(const char *url, const char *group, struct answer *machines)
{
	char form[512];
	struct curl_slist *signature =
	    one("Authorization: AWS4-HMAC-SHA256 Credential=AKID/20260101/%s/ec2/aws4_request, "
		"SignedHeaders=host, Signature=0",
		"eu-west-1");

	snprintf(form, sizeof form,
	    "Action=DescribeInstances&Version=2016-11-15&Filter.1.Name=tag%%3Aaws%%3Aautoscaling%%"
	    "3AgroupName&Filter.1.Value.1=%s",
	    group);
	curl_easy_setopt(ask(machines, signature, url, "/"), CURLOPT_COPYPOSTFIELDS, form);
	wait_for_all();
}

int main(int argc, char **argv)
{
	struct answer token = { 0 }, self = { 0 }, role = { 0 }, keys = { 0 }, machines = { 0 };
	struct answer members = { 0 };
	int n = 0;

	if (argc != 5 || curl_global_init(CURL_GLOBAL_DEFAULT))
		return 2;
	multi = curl_multi_init();
	authorities = argv[4];
	CURL *put = ask(&token, one("X-aws-ec2-metadata-token-ttl-seconds: %s", "21600"), argv[1],
	    "/latest/api/token");
	curl_easy_setopt(put, CURLOPT_CUSTOMREQUEST, "PUT");
	wait_for_all();
	struct curl_slist *with_token =
	    one("X-aws-ec2-metadata-token: %s", token.text ? token.text : "");
	ask(&self, with_token, argv[1], "/latest/dynamic/instance-identity/document");
	ask(&role, with_token, argv[1], ROLE);
	wait_for_all();
	char path[512];
	snprintf(path, sizeof path, ROLE "%s", role.text ? role.text : "");
	ask(&keys, with_token, argv[1], path);
	wait_for_all();
	ask_ec2(argv[2], argv[3], &machines);
	for (char *p = machines.text; p && (p = strstr(p, "<instanceId>")) && n < MACHINES; p++) {
		char *at = strstr(p, "<privateIpAddress>"), address[40], url[64];
		if (!at || sscanf(at, "<privateIpAddress>%39[0-9.]", address) != 1)
			continue;
		snprintf(url, sizeof url, "http://%s:2380", address);
		ask(&members, NULL, url, "/members");
		n++;
	}
	wait_for_all();
	printf("%d machines, %zu bytes of members\n", n, members.n);
	return !(self.n && keys.n && n);
}
