-- sdk.rest: a client for cloud APIs that speak JSON, with the Google, Azure and OpenStack logins.
-- Functions that perform I/O return nil, message, code on failure.  Deadlines are on the clock of task.now.
-- SPDX-License-Identifier: MIT
local getenv = require "util.getenv"
local lazy = require "util.lazy"
local azure = lazy "cloud.rest.azure"
local entra = lazy "cloud.rest.entra"
local exchange = require "cloud.rest.exchange"
local google = lazy "cloud.rest.google"
local keystone = lazy "cloud.rest.keystone"
local link = lazy "cloud.rest.link"
local net = require "core.net"
local options = require "cloud.rest.options"
local pagination = require "util.pagination"
local path = require "cloud.rest.path"
local roster = lazy "cloud.rest.roster"
local token = require "cloud.rest.token"
local url = require "cloud.rest.url"

---@class sdk.rest
local rest = {}

---@class rest.Token
---@field text string
---@field where string  its origin, for messages

---Returns the current token.  Pass one that the server rejected to get a new one.
---@alias rest.TokenSource fun(rejected: rest.Token?, deadline: number): rest.Token?, string?, Code?

---@class rest.Request
---@field what string  name of the service, for messages
---@field url string
---@field method string?
---@field headers table<string, string>?
---@field body (table|string)?  a table is sent as JSON
---@field text boolean?  return the response body as a string
---@field token rest.TokenSource?
---@field header string[]?  header name and format for the token; default { "Authorization", "Bearer %s" }
---@field deadline number?  default: 60 s from now
---@field timeout number?  seconds per attempt; default 30
---@field pause number?  initial backoff in seconds; default 0.2
---@field busy table<integer, boolean>?  additional statuses to retry
---@field retry_for number?  seconds during which temporary failures are retried; default 8
---@field once boolean?  do not retry temporary failures
---@field quiet table?  an empty table shared by requests, so that Retry-After applies to all of them
---@field direct boolean?  bypass the proxy
---@field ca string?  CA certificate file
---@field tls Tls?  as for http.request; replaces `ca`

---Sends a request.  Retries temporary failures, and renews a rejected token once.
---@param request rest.Request
---@return any body  decoded JSON, or nil on failure
---@return any response  { status, headers, body }, or the error message
---@return Code? code
---@return table? error_response
function rest.request(request) return exchange.ask(request) end

---Returns the items of all pages, or fails as a whole.
---@param what string  name of the service, for messages
---@param fetch fun(page_token: string?): table[]?, string?, Code?  returns one page's items and the next page token
---@return table[]?, string?, Code?
function rest.pages(what, fetch) return pagination.read(what, fetch) end

---Returns the URL that a response's `Link: rel="next"` names, or nil on the last page.  Fails if the header is
---malformed or points to another origin.
---@param request_url string
---@param headers table<string, string>  of the response
---@return string?, string?, Code?
function rest.next_link(request_url, headers)
	if headers.link then return link.next(request_url, headers.link) end
end

---Reads a string from an instance metadata service: the whole body, or `field` of a JSON body.
---@param what string
---@param source {url: string, headers: table<string, string>?, field: string?, busy: table<integer, boolean>?}
---@param deadline number
---@param o {once: boolean?}?  once: do not retry, since this node may run in another cloud
---@return string?, string?, Code?
function rest.metadata(what, source, deadline, o) return exchange.metadata(what, source, deadline, o and o.once) end

---Returns the value at a path such as "networks.1.ip" or "ips[kind=private].address"; nil for null.
---@type fun(value: any, path: string): any
rest.get = path.get

---Returns a string or number as a string; nil for an empty string and for other types.
---@type fun(value: any): string?
rest.text = path.text

---Percent-encodes a string, except for the characters in `keep`.
---@type fun(text: string, keep: string?): string
rest.encode = url.encode

---Builds a URL.  "{name}" in the endpoint, path and query stands for `values.name`.
---@param endpoint string|fun(values: table): string
---@param request {path: string, query: table?, page: string?}  page: the parameter that takes a page token
---@param o {values: table?, query: table?, next: string?}?  more parameters; the next page's token or URL
---@return string
function rest.url(endpoint, request, o)
	o = o or {}
	local values = o.values or {}
	return url.of(url.base(endpoint, values), request, values, o.query, o.next)
end

---Classifies an IP address or host name.
---@param host any
---@return {private_v4: string?, private_v6: string?, hostname: string?}
function rest.addresses(host)
	if type(host) ~= "string" or host == "" then return {} end
	local address, family = net.address(host)
	if not address then return { hostname = net.url("http://" .. host .. ":1") and host or nil } end
	return family == 4 and { private_v4 = address } or { private_v6 = address }
end

---Returns a token source for a file, which is read for every request, or else the first variable that is set.
---After status 401 the same token is not sent again for 15 minutes, unless `lockout` is false.
---@type fun(o: {file: string?, variables: string[]?, lockout: boolean?}): rest.TokenSource
rest.token = token.given

---Returns a token source for the key in GOOGLE_APPLICATION_CREDENTIALS, or else the instance's service account.
---@param scope string  OAuth scope; applies to a key only
---@return rest.TokenSource
function rest.google_token(scope) return google.token(scope) end

---Describes this Compute Engine instance.  `self` is its ID, `group` the path of its managed instance group.
---@param deadline number
---@param o {once: boolean?}?  as for rest.metadata
---@return {project: string, self: string, name: string, zone: string, group: string?}?, string?, Code?
function rest.google_instance(deadline, o) return google.machine(deadline, o and o.once) end

---Returns a token source for this Azure VM's managed identity.
---@param o {resource: string, client_id: string?}  resource: for example "https://storage.azure.com/"
---@return rest.TokenSource
function rest.azure_token(o) return azure.token(o) end

---Returns a token source for the service principal or workload identity in the AZURE_* variables, and its name for
---messages; nil if they have no credentials.
---@param o {resource: string}
---@return rest.TokenSource?, string?
function rest.entra_token(o) return entra.token(o) end

---Returns the `compute` object of this Azure VM's instance metadata.
---@param deadline number
---@return table?, string?, Code?
function rest.azure_instance(deadline) return azure.instance(deadline) end

---Returns a Keystone session for OS_* or clouds.yaml.  `compute` (Nova's URL) and `tls` are set by the login.
---@param o {cloud: string?, token_file: string?, ca: string?, pause: number?, timeout: number?}
---@return {token: rest.TokenSource, compute: string?, tls: Tls?}
function rest.openstack_session(o) return keystone.session(o) end

---Validates a provider's options: those common to all clouds, and `own`.  Raises at the line of the policy.
---`what` is the constructor's name, and `own` a schema as for options.read.
---@type fun(what: string, given: any, own: table?): table
rest.options = options.read

---Like rest.options, but every other key is a label, and at least one is required.
---@param what string
---@param given any
---@param own table?
---@return table options, table<string, string> labels
function rest.label_options(what, given, own) return options.read(what, given, own, true) end

---Validator for an option that is an http or https URL.
---@type fun(value: any): string?
rest.url_option = options.url

---Copies the common options into a table for provider.json, and returns that table.
---@type fun(options: table, definition: table): table
rest.configure = options.over

---Returns a `belongs` function that requires all of the labels.  `noun` is the cloud's term for a label.
---@type fun(labels: table<string, string>, labels_of: (fun(item: table): any), noun: string): function
rest.has_labels = options.labelled

---Returns a `belongs` function that requires all of the tags.
---@type fun(tags: string[], tags_of: (fun(item: table): any)): function
rest.has_tags = options.tagged

---Returns an environment variable; nil if it is empty.
---@type fun(name: string): string?
rest.getenv = getenv

---Returns `constructors` as a module in which an unknown name raises with a suggestion.
---@type fun(name: string, constructors: table<string, function>): table
rest.constructors = options.makers

---@class rest.Listing  the responses of one discovery
---@field selected table[]  items returned for `select`
---@field all table[]?  items returned without `select`, if they were requested
---@field self string?  ID, name or address of this node
---@field missing Member[]  members without a running instance
---@field here table  result of the definition's `here`
---@field also table  responses to the definition's `also`
---@field incomplete string?  why instances are missing from the responses
---@field inconclusive string?  why absence from the responses does not prove deletion

---Returns whether the selected items lack this node or an expected instance, so that `all` is needed.
---@param definition table  as for provider.json
---@param listing rest.Listing
---@return boolean
function rest.needs_search(definition, listing) return roster.lacks(definition, listing.selected, listing) end

---Converts a listing into the argument of inventory {}.
---@param definition table  as for provider.json
---@param listing rest.Listing
---@return table?, string?
function rest.inventory(definition, listing)
	return roster.of(definition, listing.selected, listing.all, listing, listing.incomplete)
end

return rest
