---@meta
-- globals.lua - for editors: the names that a policy file has besides Lua's own, and what their options are.  The types
-- stand in types.lua.  A spec compares the names with those that a policy really has.
-- SPDX-License-Identifier: MIT

---@type table<integer|string, string>  what follows `--` on the command line, and by its name what --set gave
args = {}

-- Who the machines are ------------------------------------------------------------------------------

---@alias Provider fun(ask: Ask): Inventory?, string?, Code?

---@class CloudOptions         what every provider over JSON takes, besides its own
---@field endpoint string?     a URL in the place of the public one
---@field token_file string?   instead of the environment variable of the cloud's own tools
---@field desired integer?     how many members there should be
---@field self string?         this machine's id or address, where the metadata do not tell it
---@field timeout number?      seconds for one answer
---@field ca string?           file with the authorities to trust

---@type fun(providers: Provider[]): Provider  the machines of all of them together
all_of = nil
---@class aws
---@field asg fun(o: {name: string?, region: string?, regions: string[]?}?): Provider  of an Auto Scaling group
---@field tags fun(tags: table<string, any>): Provider  machines that have all of them
---@field stack fun(o: {regions: string[]?, public: boolean?}?): Provider  of this machine's CloudFormation stack
---@field ingress fun(o: table): Registrar  security groups that let the members in
---@field in_service fun(o: {hook: string}): Registrar  a lifecycle hook that holds new machines back
---@field termination fun(o: {hook: string}): fun(): Notice?  for `notice`: answers only this lifecycle hook
---@field credentials fun(): AwsCredentials?, string?, Code?  (waits)
---@field request fun(o: AwsRequest): any, string?, Code?  (waits)
---@field s3 sdk.aws.s3
aws = {}
---@class azure
---@field vmss fun(o: CloudOptions?): Provider
---@field tags fun(tags: table<string, any>): Provider  machines that have all of them
azure = {}
---@type fun(argv: table): Provider  a program prints the list as JSON
command = nil
---@type {service: fun(service: string|table): Provider}
consul = {}
---@type {tag: fun(tag: string|table): Provider}
digitalocean = {}
---@class gcp
---@field mig fun(o: {name: string?, zone: string?, region: string?, project: string?}?): Provider
---@field labels fun(labels: table<string, any>): Provider
gcp = {}
---@type {labels: fun(labels: table<string, any>): Provider}
hetzner = {}
---@type {endpoints: fun(o: {service: string, namespace: string?}): Provider}
kubernetes = {}
---@type {tag: fun(tag: string|table): Provider}
linode = {}
---@type fun(o: {[1]: string, desired: integer?, server: string?, timeout: number?, self: string?}): Provider  the addresses of a host name
names = nil
---@type {service: fun(service: string|table): Provider}
nomad = {}
---@class openstack
---@field metadata fun(o: table<string, any>): Provider
---@field tags fun(o: table): Provider
openstack = {}
---@type {json: fun(cloud: provider.json): Provider}  a cloud of your own
provider = {}
---@type fun(o: {domain: string, service: string?, txt: boolean?, desired: integer?, server: string?, timeout: number?, self: string?}): Provider
srv = nil
---@type fun(o: {[integer]: string|table, self: string?, desired: integer?, file: string?}): Provider
static = nil
---@type fun(o: vsphere.Options): Provider
vsphere = nil

-- What to do ----------------------------------------------------------------------------------------

---@alias Decide fun(facts: Facts): Plan

-- `modules --luarc` derives SteadyOptions and PolicyFile from the schemas.
---@class Maker
---@field decide Decide        as the maker gives it without options
---@overload fun(o: SteadyOptions?): Decide

---@type Maker
steady = nil
---@type Maker  evicts nobody
cautious = nil
---@type fun(o: {gateway: string?}?): Decide  for a machine that never becomes a member
standby = nil

-- Where the members are made known, and a founding is remembered ------------------------------------

---@class ZoneOptions
---@field zone string          the zone's id or name
---@field name string          of the records of all members
---@field ttl integer?         seconds, 60
---@field srv boolean|string[]|nil  SRV records as well; a list: with further names of the clients' service
---@field members boolean|function|nil  a record for each member as well
---@field adopt boolean?       records of these names that somebody else wrote are taken over

---@type fun(o: ZoneOptions|{project: string?}): Registrar
cloud_dns = nil
---@type fun(o: {path: string?, name: string, members: boolean|function|nil}): Registrar
hosts = nil
---@type fun(o: ZoneOptions|{server: string, key_file: string?}): Registrar
rfc2136 = nil
---@type fun(o: ZoneOptions|{relative: boolean?}): Registrar
route53 = nil
---@type fun(o: {name: string?, arn: string?, port: integer?, region: string?, outside_vpc: boolean?, adopt: boolean?}): Registrar
target_group = nil
---@type fun(o: {path: string, mount: string?}): MarkerStore
file = nil
---@type fun(o: {path: string}): BackupStore
directory = nil
---@type fun(o: {bucket: string, key: string?, prefix: string?, region: string?}): MarkerStore|BackupStore  a marker with a key, a place for backups with a prefix
s3 = nil
---@type fun(o: {bucket: string, key: string?, prefix: string?, endpoint: string?, ca: string?}): MarkerStore|BackupStore
gcs = nil
---@type fun(o: {account: string?, container: string, key: string?, prefix: string?, endpoint: string?, ca: string?, account_key_file: string?, sas_token_file: string?, client_id: string?}): MarkerStore|BackupStore
azure_blob = nil

-- Libraries -----------------------------------------------------------------------------------------

---@class flags
---@field parse fun(words: table, spec: table): table<any, any>|nil, string?
---@field needs fun(values: table, what: string, ...: string)
---@field environment fun(spec: table, getenv: function?): table<string, any>|nil, string?
flags = {}
---@type core.fs
fs = {}
---@type core.http
http = {}
---@type {hex: fun(id: string): string, decimal: fun(hex: string): string?, string?, Code?}
ids = {}
---@type {etcd: function}
inherited = {}
---@type sdk.inventory
inventory = {}
---@type core.json
json = {}
---@type core.log
log = {}
---@type core.net
net = {}
---@type sdk.options
options = {}
---@type core.task
task = {}

---@class template: sdk.template
---@field render fun(which: string|Template, config: Config): string?, string?, Code?
---@field find fun(name: string): Template?, string?, Code?
---@field is_file fun(name: string): boolean
---@field unfillable fun(which: string|Template, values: table<string, string>): string?
---@field shell fun(value: string): string
template = {}
---@type core.xml
xml = {}

---@alias testing.Response string|{status: integer?, headers: table?, body: string?, delay: (number|string)?, cut: integer?}
---@alias testing.Responder fun(request: table): testing.Response|testing.Response[]
---@alias testing.Responses testing.Response|testing.Responder|(testing.Response|testing.Responder)[]

---@class testing              in specs alone, see docs/guides/testing.md
---@field load fun(path: string, o: {set: table?, args: string[]?, path: string[]?}?): table
---@field facts fun(words: Words): Facts
---@field cluster fun(options: table): testing.Cluster
---@field simulate fun(policy: table, options: table?): SimulationReport
---@field judge fun(facts: Facts, plan: Plan): true?, string?, string?
---@field replay fun(dir: string, policy: table?): Plan[]
---@field render fun(policy: table, as: string?): table<string, string>
---@field at fun(text: string): integer
---@field http fun(answers: table<string, testing.Responses>): {calls: table[]}
---@field env fun(variables: table<string, string|false>)
---@field forget fun()
testing = {}
