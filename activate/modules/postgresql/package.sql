-- The functions by which the administrator acts for a package's SQL. They exist while a file runs, and are in pg_catalog
-- so that no dump has them. Names in braces stand for literals.

CREATE FUNCTION pg_catalog.isonomia_package_check(key text) RETURNS void LANGUAGE plpgsql AS $isonomia$ BEGIN
	IF encode(sha256(convert_to(key, 'UTF8')), 'hex') IS DISTINCT FROM {digest} THEN
		RAISE insufficient_privilege;
	END IF;
END $isonomia$;

CREATE FUNCTION pg_catalog.isonomia_package_other_databases() RETURNS SETOF oid LANGUAGE sql STABLE AS $isonomia$
	SELECT oid FROM pg_database WHERE {name} NOT IN (datname::text, regexp_replace(datname, '[.](stopped|loading|old([.]\d+)?|(damaged?|damag|dama?|da)\d*)$', ''))
$isonomia$;

-- The roles whose members could harm another database from this one. With shared, also all that another database uses.
CREATE FUNCTION pg_catalog.isonomia_package_other_roles(shared boolean) RETURNS oid[] LANGUAGE sql STABLE AS $isonomia$
	WITH RECURSIVE others AS (SELECT isonomia_package_other_databases()),
	roles AS (SELECT * FROM pg_authid WHERE rolname NOT IN ({owner}, {user}, 'pg_monitor', 'pg_read_all_settings', 'pg_read_all_stats', 'pg_stat_scan_tables')
		AND NOT starts_with(rolname, {name} || '~')),
	found AS (
		SELECT oid FROM roles r WHERE rolsuper OR rolcreaterole OR rolreplication OR rolname ~ '^pg_|[.](user|owner)$|~'
			OR oid IN (SELECT datdba FROM pg_database WHERE oid IN (TABLE others) UNION ALL SELECT spcowner FROM pg_tablespace)
			OR shared AND (oid IN (SELECT refobjid FROM pg_shdepend WHERE dbid IN (TABLE others) OR classid = 'pg_database'::regclass AND objid IN (TABLE others))
				OR oid IN (SELECT roleid FROM pg_auth_members JOIN roles m ON m.oid = member WHERE m.rolname LIKE '%.owner'))
		UNION SELECT member FROM pg_auth_members JOIN found ON found.oid = roleid JOIN roles ON roles.oid = member)
	SELECT ARRAY(TABLE found)
$isonomia$;

-- What a package must leave as it is, by a name for people.
CREATE FUNCTION pg_catalog.isonomia_package_outside(roles oid[]) RETURNS jsonb LANGUAGE plpgsql STABLE AS $isonomia$ BEGIN RETURN (
	SELECT jsonb_object_agg(what, state) FROM (SELECT what, array_agg(state ORDER BY state) AS state FROM (
		SELECT format('change role "%s", which is not for this database alone', rolname), a::text FROM pg_authid a WHERE oid = ANY (roles)
		UNION ALL SELECT format('give role "%s" rights on the whole server', rolname), '' FROM pg_authid WHERE rolsuper OR rolcreaterole OR rolreplication
		UNION ALL SELECT format('change the members of role "%s", which is not for this database alone', pg_get_userbyid(roleid)), m::text FROM pg_auth_members m WHERE roleid = ANY (roles)
		UNION ALL SELECT format('change settings of role %s in other databases', coalesce(nullif(setrole, 0)::regrole::text, 'ALL')), s::text FROM pg_db_role_setting s
			WHERE setdatabase = 0 AND (setrole = 0 OR setrole = ANY (roles))
		UNION ALL SELECT format('change database "%s"', datname), (datdba, datistemplate, datallowconn, datconnlimit, datacl, s)::text
			FROM pg_database d LEFT JOIN pg_db_role_setting s ON setdatabase = d.oid WHERE datname <> current_database()
		UNION ALL SELECT 'change rights on the server''s own objects', (oid, acl)::text FROM (
			SELECT oid, relacl FROM pg_class WHERE oid < 16384 UNION ALL SELECT oid, proacl FROM pg_proc WHERE oid < 16384
			UNION ALL SELECT attrelid, attacl FROM pg_attribute WHERE attrelid < 16384) o (oid, acl) WHERE acl IS NOT NULL
	) s (what, state) GROUP BY what) g);
END $isonomia$;

-- Makes the owner a member of a role if that is safe, and reports whether it is one.
CREATE FUNCTION pg_catalog.isonomia_package_join(who oid) RETURNS boolean LANGUAGE plpgsql AS $isonomia$ BEGIN
	IF pg_has_role({owner}, who, 'MEMBER') THEN
		RETURN true;
	ELSIF pg_has_role(who, {owner}::name, 'MEMBER') OR who = ANY (isonomia_package_other_roles(false)) THEN
		RETURN false;
	END IF;
	EXECUTE format('GRANT %s TO %I', who::regrole, {owner});
	RETURN true;
END $isonomia$;

-- Returns the role that stands in this database for one that a file names as an owner.
CREATE FUNCTION pg_catalog.isonomia_package_role(key text, written text) RETURNS text LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $isonomia$ BEGIN
	PERFORM isonomia_package_check(key);
	IF written ~ '[.]user"$|~' THEN
		RETURN quote_ident({user});
	ELSIF written ~ '^"?postgres"?$|[.]owner"$' THEN
		RETURN quote_ident({owner});
	END IF;
	RETURN CASE WHEN isonomia_package_join(written::regrole) THEN written ELSE quote_ident({owner}) END;
END $isonomia$;

-- Lets the owner change what is in the database. A superuser's SECURITY DEFINER routine may need its rights, so it is
-- taken only if it is named.
CREATE FUNCTION pg_catalog.isonomia_package_take(key text, routine text DEFAULT NULL) RETURNS void LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET session_replication_role = replica AS $isonomia$ DECLARE what text; BEGIN
	PERFORM isonomia_package_check(key);
	IF routine IS NOT NULL AND NOT EXISTS (SELECT FROM pg_proc WHERE prosecdef AND proname = ANY (parse_ident(routine, false)::name[])) THEN
		RETURN;
	END IF;
	FOR what IN SELECT replace(i.type, 'statistics object', 'statistics') || ' ' || i.identity FROM (
			SELECT tableoid, oid, oid, nspowner FROM pg_namespace
			UNION ALL SELECT tableoid, oid, relnamespace, relowner FROM pg_class c WHERE relkind IN ('r', 'p', 'v', 'm', 'f')
				OR relkind = 'S' AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = c.tableoid AND objid = c.oid AND deptype = 'a')
			UNION ALL SELECT tableoid, oid, pronamespace, proowner FROM pg_proc WHERE (prokind = 'a' OR prolang IN (SELECT oid FROM pg_language WHERE lanpltrusted))
				AND (NOT prosecdef OR proname = ANY (parse_ident(routine, false)))
			UNION ALL SELECT tableoid, oid, typnamespace, typowner FROM pg_type
			UNION ALL SELECT tableoid, oid, oprnamespace, oprowner FROM pg_operator
			UNION ALL SELECT tableoid, oid, collnamespace, collowner FROM pg_collation
			UNION ALL SELECT tableoid, oid, stxnamespace, stxowner FROM pg_statistic_ext
			UNION ALL SELECT tableoid, oid, cfgnamespace, cfgowner FROM pg_ts_config
			UNION ALL SELECT tableoid, oid, dictnamespace, dictowner FROM pg_ts_dict
			UNION ALL SELECT tableoid, oid, 0, srvowner FROM pg_foreign_server) o (class, id, namespace, owner), pg_identify_object(class, id, 0) i
		WHERE owner = ANY (ARRAY(SELECT oid FROM pg_authid WHERE rolsuper))
			AND namespace <> ALL (ARRAY(SELECT oid FROM pg_namespace WHERE nspname ~ '^(pg_|information_schema$|isonomia$)'))
			AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = class AND objid = id AND objsubid = 0 AND deptype IN ('e', 'i'))
	LOOP
		EXECUTE format('ALTER %s OWNER TO %I', what, {owner});
	END LOOP;
	FOR what IN SELECT t::regclass FROM pg_extension, unnest(extconfig) t WHERE NOT has_table_privilege({owner}, t, 'UPDATE') LOOP
		EXECUTE format('GRANT SELECT, INSERT, UPDATE, DELETE ON %s TO %I', what, {owner}); -- dumps have rows for these
	END LOOP;
	PERFORM isonomia_package_join(who) FROM (SELECT DISTINCT refobjid FROM pg_shdepend, pg_database d
		WHERE datname = current_database() AND deptype = 'o' AND (dbid = d.oid OR classid = d.tableoid AND objid = d.oid)) owners (who);
END $isonomia$;

-- Runs a statement as the administrator, with the caller's schemas.
CREATE FUNCTION pg_catalog.isonomia_package_run(key text, statement text, schemas name[] DEFAULT current_schemas(false)) RETURNS void LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp AS $isonomia$ BEGIN
	PERFORM isonomia_package_check(key);
	PERFORM set_config('search_path', array_to_string(ARRAY(SELECT quote_ident(s) FROM unnest(schemas) s), ', '), true);
	EXECUTE statement;
END $isonomia$;

-- Like run, but undoes and refuses a statement that has changed something outside. Another session may have made that
-- change, so it tries several times.
CREATE FUNCTION pg_catalog.isonomia_package_guard(key text, statement text, schemas name[] DEFAULT current_schemas(false)) RETURNS void LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET jit = off AS $isonomia$ DECLARE existing oid[]; roles oid[]; was jsonb; changed text; BEGIN
	FOR try IN 1..6 LOOP
		existing := ARRAY(SELECT oid FROM pg_authid);
		roles := isonomia_package_other_roles(true);
		was := isonomia_package_outside(roles);
		BEGIN
			PERFORM isonomia_package_run(key, statement, schemas);
			SELECT min(what) INTO changed FROM jsonb_each(was) a (what, state) FULL JOIN jsonb_each(isonomia_package_outside(roles)) b (what, state) USING (what)
				WHERE a.state IS DISTINCT FROM b.state;
			IF changed IS NULL THEN
				PERFORM isonomia_package_join(oid) FROM pg_authid WHERE oid <> ALL (existing) AND strpos(lower(statement), lower(rolname)) > 0;
				RETURN;
			END IF;
			RAISE SQLSTATE 'IS001';
		EXCEPTION WHEN SQLSTATE 'IS001' THEN
			PERFORM pg_sleep(0.01 * try);
		END;
	END LOOP;
	RAISE insufficient_privilege USING MESSAGE = 'permission denied to ' || changed;
END $isonomia$;

-- A role may have got rights elsewhere since the owner joined it.
SELECT format('REVOKE %s FROM %s', roleid::regrole, member::regrole) FROM pg_auth_members
	WHERE pg_get_userbyid(member) = {owner} AND roleid = ANY (isonomia_package_other_roles(false)) \gexec

-- The default privileges that earlier files set as the administrator pass to the owner, the first time.
SELECT format('ALTER DEFAULT PRIVILEGES FOR ROLE %I %s GRANT %s ON %s TO %s', {owner}, 'IN SCHEMA ' || nullif(defaclnamespace, 0)::regnamespace, privilege_type,
		'{"r": "TABLES", "S": "SEQUENCES", "f": "ROUTINES", "T": "TYPES", "n": "SCHEMAS", "L": "LARGE OBJECTS"}'::jsonb ->> defaclobjtype::text, coalesce(nullif(grantee, 0)::regrole::text, 'PUBLIC'))
	FROM pg_default_acl, aclexplode(defaclacl) WHERE pg_get_userbyid(defaclrole) = current_user AND grantee <> defaclrole
	AND NOT EXISTS (SELECT FROM pg_shdepend JOIN pg_database d ON d.oid = dbid WHERE datname = current_database() AND pg_get_userbyid(refobjid) = {owner}) \gexec
