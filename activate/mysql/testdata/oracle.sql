-- What only Oracle's MySQL has, or prints differently from how it reads it.
CREATE TABLE docs (id INT PRIMARY KEY AUTO_INCREMENT, j JSON, hidden INT INVISIBLE DEFAULT 3, name VARCHAR(20) AS (j->>'$.name') STORED, size INT AS (JSON_LENGTH(j)),
	INDEX ((LOWER(name))), INDEX tags ((CAST(j->'$.tags' AS UNSIGNED ARRAY))), INDEX (hidden DESC) INVISIBLE, CHECK (hidden < 5) NOT ENFORCED);
INSERT INTO docs (j, hidden) VALUES (NULL, 9), ('null', 1), ('{"name": "ü😀\\u001a\\n\\\\''\\"", "tags": [1, 2], "f": [1.0, -0.0, 0.1]}', 2), (CAST(1.50 AS JSON), 3),
	(JSON_OBJECT('price', 1.50, 'a: "b"', JSON_ARRAY(TRUE, NULL, '', '{😀\0\\', JSON_OBJECT(), 18446744073709551615, 12345678901234567890.123456789)), 4);
INSERT INTO docs (j) WITH RECURSIVE n (i) AS (SELECT -300 UNION ALL SELECT i + 1 FROM n WHERE i < 300)
	SELECT JSON_ARRAY(IF(i % 2, SIN(i) * POW(10, i % 20), IF(i % 4, SIN(i) * POW(10, i), ROUND(SIN(i), 11)))) FROM n;
CREATE TABLE places (p POINT NOT NULL SRID 4326, c GEOMCOLLECTION, SPATIAL INDEX (p) /*!90000 , v VECTOR(2) */);
INSERT INTO places VALUES (ST_GeomFromText('POINT(59.9 10.7)', 4326), ST_GeomFromText('GEOMETRYCOLLECTION(POINT(1 2))') /*!90000 , TO_VECTOR('[1, 2.5]') */);
CREATE TABLE defaults (e ENUM('😀', '👍', '?') DEFAULT '👍', s VARCHAR(5) NOT NULL DEFAULT '😀', f FLOAT NOT NULL DEFAULT 16777215, t TEXT DEFAULT ('ü''😀'),
	b BINARY(2) DEFAULT x'ff00', made DATETIME DEFAULT CURRENT_TIMESTAMP INVISIBLE, n INT, doc INT, FOREIGN KEY (doc) REFERENCES docs (id), CHECK (s <> 'ä'));
INSERT INTO defaults (e, made) VALUES ('😀', '2020-01-01');
SET sql_generate_invisible_primary_key = ON;
CREATE TABLE keyless (a INT);
INSERT INTO keyless (my_row_id, a) VALUES (7, 1);

CREATE ROLE readers, staff;
GRANT SELECT, EXECUTE ON * TO readers;
GRANT readers TO staff;
CREATE USER clerk@localhost IDENTIFIED BY 'clerk' DEFAULT ROLE staff;
GRANT INSERT ON keyless TO clerk@localhost;

DELIMITER //
CREATE FUNCTION twice(a INT) RETURNS INT DETERMINISTIC BEGIN /* stays;; */ RETURN 2 * a; -- too
END//
CREATE TRIGGER counts BEFORE INSERT ON defaults FOR EACH ROW SET NEW.n = twice(LENGTH('😀'))//
CREATE EVENT yearly ON SCHEDULE EVERY 1 YEAR STARTS '2037-01-01' DO DELETE FROM keyless//
DELIMITER ;
CREATE ALGORITHM=TEMPTABLE VIEW tagged AS SELECT twice(tag) AS n, '👍' AS s FROM docs, JSON_TABLE(j, '$.tags[*]' COLUMNS (tag INT PATH '$')) t;
CREATE DEFINER=clerk@localhost VIEW clerks (number) AS WITH w AS (SELECT a FROM keyless) SELECT RANK() OVER (ORDER BY a) FROM w;
