-- A client of whichever member responds. It logs in when etcd asks for it, and remembers every token that it got.
-- SPDX-License-Identifier: MIT
local client = require "tools.chaos.client"
local cluster = require "spec.integration.cluster"
local world = require "spec.integration.world"

local session = {}

session.ROOT_PASSWORD = "password-of-root"

local TIMEOUT = 3 -- seconds

---@class ArchiveSession
---@field urls string[]  of the members
---@field user string
---@field password string
---@field tokens string[]
---@field private token string?
local Session = {}
Session.__index = Session

---(waits) Calls the JSON gateway of a random member. Returns the response, or nil and the error.
---@param path string  below /v3/
---@param body table
---@return table?, string
function Session:call(path, body)
	local url = self.urls[math.random(#self.urls)]
	local response, message = client.post({ url = url, token = self.token, timeout = TIMEOUT }, path, body)
	if response or not client.needs_login(message) then return response, message end
	local login = cluster.call(url, "/v3/auth/authenticate", { name = self.user, password = self.password })
	self.token = login and login.token
	table.insert(self.tokens, self.token)
	return client.post({ url = url, token = self.token, timeout = TIMEOUT }, path, body)
end

---(waits) Repeats a call until it succeeds.
---@param path string
---@param body table
---@param accepted string?  the pattern of an error that counts as success
---@return table
function Session:must(path, body, accepted)
	return world.wait(function()
		local response, message = self:call(path, body)
		return response or accepted and message:find(accepted) and {}, message
	end, 20, path .. " succeeds")
end

---Returns a session of another user, which shares the members and the list of tokens.
---@param user string
---@param password string
---@return ArchiveSession
function Session:as(user, password)
	return setmetatable({ urls = self.urls, tokens = self.tokens, user = user, password = password }, Session)
end

---@param urls string[]
---@return ArchiveSession  of root
function session.new(urls)
	return setmetatable({ urls = urls, tokens = {}, user = "root", password = session.ROOT_PASSWORD }, Session)
end

return session
