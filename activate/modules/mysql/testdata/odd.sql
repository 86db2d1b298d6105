-- Tables and rows that only lax settings allow.
SET sql_mode = 'ALLOW_INVALID_DATES,NO_AUTO_VALUE_ON_ZERO', innodb_strict_mode = 0, foreign_key_checks = 0, check_constraint_checks = 0, max_heap_table_size = 1 << 26;
SET @s = (SELECT CONCAT('CREATE TABLE wide (', GROUP_CONCAT('c', seq, ' VARCHAR(60)'), ') CHARSET utf8mb4') FROM seq_1_to_50);
EXECUTE IMMEDIATE @s;
SET @s = (SELECT CONCAT('CREATE TABLE flags (s SET(', GROUP_CONCAT('"m', seq, '"'), '), b BIT(64))') FROM seq_1_to_64);
EXECUTE IMMEDIATE @s;
INSERT INTO flags VALUES ('m1,m64', ~0), ('m1,m60', 1);
CREATE TABLE lax (id INT AUTO_INCREMENT PRIMARY KEY, d DATE DEFAULT '2023-02-31', z DATETIME DEFAULT 0, e ENUM('1', '0'), n INT CHECK (n > 0), j JSON,
  q INT AS (1 / n) STORED, FOREIGN KEY (n) REFERENCES gone (id)) ROW_FORMAT=FIXED KEY_BLOCK_SIZE=3;
INSERT INTO lax (id, e, n, j) VALUES (0, 'none', 0, '{');
ALTER TABLE lax ADD g POINT NOT NULL, ADD ts TIMESTAMP NOT NULL;
CREATE TABLE heap (c CHAR(255)) ENGINE=MEMORY CHARSET utf32 SELECT '' AS c FROM seq_1_to_20000;
CREATE TABLE part (i INT) ENGINE=MyISAM SELECT 1 AS i;
CREATE TABLE merged (i INT) ENGINE=MERGE UNION=(part) INSERT_METHOD=LAST;
CREATE TABLE computed (i INT AS (1) VIRTUAL);
INSERT INTO computed VALUES ();
CREATE SEQUENCE ids START 50 NOCACHE;
ALTER SEQUENCE ids RESTART 7;

-- Texts that the server prints with losses.
CREATE TABLE odd (id INT DEFAULT NEXTVAL(ids), r VARCHAR(9) NOT NULL DEFAULT '👍' COMMENT 'é DEFAULT ''?''', e ENUM('👍', '👎', 'why?') DEFAULT '👎', s SET('a', '👍') DEFAULT 'a,👍',
  b VARBINARY(4) DEFAULT x'ff00e9', x TEXT DEFAULT '👍', f FLOAT DEFAULT 16777215, u VARCHAR(3) CHARSET utf16 DEFAULT '👍', CHECK (r <> '👎')) COLLATE utf8mb4_bin;
INSERT INTO odd VALUES ();
CREATE VIEW likes AS SELECT COUNT(*) AS n, HEX(_latin1 x'e9') AS l, 'a\\b' AS s FROM odd.odd WHERE r = '👍';
CREATE VIEW aliased AS SELECT odd.i FROM part odd;
CREATE EVENT emoji ON SCHEDULE EVERY 1 YEAR STARTS '2037-01-01' DO DO '👍';
CREATE TABLE shrunk (a INT, b INT);
CREATE VIEW broken AS SELECT a, b FROM shrunk;
ALTER TABLE shrunk DROP b;
SET NAMES latin1, sql_mode = 'ANSI,NO_BACKSLASH_ESCAPES', time_zone = '+03:00';
CREATE VIEW latin AS SELECT HEX('é\') AS "é";
CREATE FUNCTION "fé"() RETURNS ENUM('é') COMMENT 'é' RETURN /* kept */ 'é';
CREATE EVENT "eé" ON SCHEDULE EVERY 1 YEAR STARTS '2037-01-01' COMMENT 'é' DO DO 'é\';
SET NAMES utf8mb4, sql_mode = 'ORACLE';
DELIMITER //
CREATE FUNCTION two RETURN INT AS BEGIN RETURN 2; END//
CREATE PACKAGE pack AS FUNCTION one RETURN INT; END//
CREATE PACKAGE BODY pack AS FUNCTION one RETURN INT AS BEGIN RETURN 1; END; END//
DELIMITER ;
SET sql_mode = '';
ALTER DATABASE COLLATE utf8mb4_unicode_ci;

-- Definers and users with rights of all kinds.
CREATE USER dba@localhost, narrow@localhost, plain@localhost, member@localhost;
CREATE ROLE readers, staff, everywhere;
GRANT ALL ON *.* TO dba@localhost;
GRANT SELECT ON odd.part TO narrow@localhost;
GRANT SELECT ON neighbour.* TO narrow@localhost;
GRANT ALL ON odd.* TO plain@localhost;
GRANT SELECT, EVENT ON odd.* TO readers;
GRANT INSERT ON odd.shrunk TO everywhere;
GRANT readers TO staff;
GRANT everywhere TO staff;
GRANT staff TO member@localhost;
SET DEFAULT ROLE staff FOR member@localhost;
CREATE TABLE log (i INT);
CREATE DEFINER = dba@localhost TRIGGER odd.logs AFTER INSERT ON odd.odd FOR EACH ROW INSERT INTO odd.log SELECT MAX(odd.id) FROM odd;
CREATE DEFINER = narrow@localhost VIEW by_narrow AS SELECT i FROM part;
CREATE DEFINER = readers VIEW by_role AS SELECT i FROM by_narrow;
CREATE DEFINER = readers EVENT of_role ON SCHEDULE EVERY 1 YEAR STARTS '2037-01-01' DO DO 1;
CREATE DEFINER = plain@localhost FUNCTION total() RETURNS INT RETURN (SELECT SUM(i) FROM odd.by_role);
CREATE DEFINER = plain@localhost VIEW by_function AS SELECT total() AS n;
CREATE DEFINER = plain@localhost VIEW above AS SELECT n FROM by_function;
